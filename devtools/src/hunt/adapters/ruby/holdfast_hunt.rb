# RUBYOPT loads this into every Ruby process of the command. The adapter is in another file, because Ruby 2 could not
# parse it.
require_relative 'holdfast_hunt_rails' if RUBY_VERSION.to_i >= 3 && ENV.key?('HOLDFAST_HUNT')
