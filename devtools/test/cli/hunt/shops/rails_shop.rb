# Rails with three racy actions and a racy job.
ENV['RAILS_ENV'] = 'test'
%w[logger rails active_record/railtie active_job/railtie action_controller/railtie].each { |name| require name }

class Shop < Rails::Application
  config.root = __dir__
  config.eager_load = false
  config.secret_key_base = 'for tests'
  config.logger = Logger.new(nil)
  config.active_record.pluralize_table_names = false
  config.active_record.maintain_test_schema = false
end
Shop.initialize!
Shop.routes.draw { %w[withdraw signup transfer].each { |name| post name, to: "shop##{name}" } }

FIXED = ENV.key?('FIXED')
%w[Account Member Stock Wallet].each { |name| Object.const_set(name, Class.new(ActiveRecord::Base)) }

class ShopController < ActionController::API
  around_action { |_, action| Account.transaction(&action) }

  def withdraw
    account = Account.lock(FIXED).find(1)
    account.update!(balance: account.balance - 30)
  end

  def signup
    Member.connection.execute('select pg_advisory_xact_lock(7)') if FIXED
    Member.find_or_create_by!(email: 'ada@example.com')
  end

  def transfer
    (FIXED ? params[:ids].sort : params[:ids]).each { |id| Wallet.update_counters(id, coins: id == params[:ids].last ? 5 : -5) }
  end
end

class Reserve < ActiveJob::Base
  def perform
    Stock.transaction { Stock.lock(FIXED).find(1).then { |stock| stock.update!(units: stock.units - 1) } }
  end
end

PATHS = %w[/withdraw /signup /transfer?ids[]=1&ids[]=2 /transfer?ids[]=2&ids[]=1]

if defined?(RSpec)
  require 'rspec/rails'
  RSpec.configure { |config| config.use_transactional_fixtures = true }
  RSpec.describe 'the shop', type: :request do
    it('answers') { PATHS.each { |path| expect(post(path)).to eq 204 } }
    it('reserves') { Reserve.perform_now }
  end
else
  require 'rails/test_help'
  class ShopTest < ActionDispatch::IntegrationTest
    test('answers') { PATHS.each { |path| assert_equal 204, post(path) } }
    test('reserves') { assert Reserve.perform_now }
  end
end
