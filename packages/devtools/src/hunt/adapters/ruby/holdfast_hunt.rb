# RUBYOPT loads this into every Ruby process of the command. An older Ruby could not parse the adapter.
require_relative 'holdfast_hunt_rails' if RUBY_VERSION.to_i >= 3 && ENV.key?('HOLDFAST_HUNT')
