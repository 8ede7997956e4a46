# Each test has its own row, and calls one action.
ENV['RAILS_ENV'] = 'test'
%w[logger rails active_record/railtie action_controller/railtie].each { |name| require name }

class Shop < Rails::Application
  config.root = __dir__
  config.eager_load = false
  config.secret_key_base = 'for tests'
  config.logger = Logger.new(nil)
  config.cache_store = :null_store
  config.active_record.pluralize_table_names = false
  config.active_record.maintain_test_schema = false
end
Shop.initialize!
Shop.routes.draw { %w[deposit cap reserve].each { |name| post "#{name}/:id", to: "shop##{name}" } }
%w[Account Stock].each { |name| Object.const_set(name, Class.new(ActiveRecord::Base)) }

class ShopController < ActionController::API
  def deposit
    head :not_found if Account.update_counters(params[:id], balance: params.require(:amount).to_i).zero?
  end

  def cap
    account = Account.find(params[:id])
    account.update!(balance: account.balance.floor(-params.require(:digits).to_i))
  end

  def reserve
    return head :conflict unless Rails.cache.write('stock', true, unless_exist: true)
    stock = Stock.find(params[:id])
    stock.update!(units: stock.units - 1)
    Rails.cache.delete('stock')
  end
end

require 'rails/test_help'
class ShopTest < ActionDispatch::IntegrationTest
  setup { @id = Account.create!(id: SecureRandom.rand(10**9), balance: 105).id }
  test('deposit') { assert_equal 204, post("/deposit/#{@id}", params: { amount: 30 }) }
  test('cap') { assert_equal 204, post("/cap/#{@id}", params: { digits: 1 }) }
  test('reserve') { assert_equal 204, post('/reserve/1') }
end
