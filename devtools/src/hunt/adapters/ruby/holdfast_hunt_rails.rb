# The adapter of `holdfast hunt` for Rails.
#
# It redirects connections to PostgreSQL, reports requests and jobs, names the lines that send SQL, blocks calls to
# other services, and forks the test at the calls that a search needs. See search/forks.ts.
#
# An *image* is a forked test process that waits just before one request or job. For each run of the search, the image
# forks again, and that *fork* makes the call and exits.
require 'socket'

module HoldfastHunt
  # Matches the gems that only pass statements on. Their lines are left out of call stacks, because they explain
  # nothing.
  PLUMBING = %r{/(active_?(record|model|support|job)|action_?(pack|view)|railties|rack|pg|orm_adapter)[-/]}
  MAX_GEM_FRAMES = 12

  @lock, @counts, @ports = Mutex.new, Hash.new(0), {}

  class << self
    attr_accessor :test
    # The search's instructions for this run, such as the proxy's port. Set only in a fork of an image.
    attr_reader :run

    def settings
      # Load JSON only now, so that Bundler has already chosen its version.
      require 'json' unless @settings
      @settings ||= JSON.parse(ENV.fetch('HOLDFAST_HUNT'))
    end

    def ask(method, value)
      @lock.synchronize do
        unless @pid == Process.pid
          @pid, @socket, @ports = Process.pid, UNIXSocket.new(settings['socket']), {}
          exchange('hello', { pid: @pid, isNode: false })
        end
        exchange(method, value)
      end
    end

    def port_for(address)
      run ? run['port'] : (@pid == Process.pid && @ports[address]) || ask('route', address).tap { |port| @ports[address] = port }
    end

    def selected?(name)
      tests = settings.dig('entry', 'tests')
      tests.nil? || tests.include?(name)
    end

    # Raises an error if a request or a job may not reach `target`. Unless --allow names the target, this asks the
    # `holdfast` process, which also knows the ports that `--allow localhost` permits.
    def check_outside(target)
      return unless run || Thread.current[:holdfast_call]
      allowed = settings['allow'].map { |one| one.sub('localhost:', '127.0.0.1:') }
      return if (allowed & ['any', target.sub('localhost:', '127.0.0.1:')]).any?
      raise Errno::ECONNREFUSED, "holdfast hunt does not repeat calls to #{target}" if ask('outside', target)
    end

    def located(sql)
      is_recorded = !run && Thread.current[:holdfast_call] && settings['role'] == 'tests'
      return sql unless (run || is_recorded) && sql.is_a?(String) && defined?(Rails.root)
      # Stop at this file's `outcome` or `record`. The frames beyond them belong to the test, and not to the request.
      callers = caller_locations.take_while { |one| one.path != __FILE__ || !%w[outcome record].include?(one.base_label) }
      frames = callers.filter_map do |one|
        file = one.absolute_path.to_s
        is_gem = file.match?(%r{/(gems|vendor_ruby)/})
        next unless is_gem ? !file.match?(PLUMBING) : file.start_with?("#{Rails.root}/")
        { file: file, line: one.lineno, column: 1, isOwn: !is_gem, name: one.base_label }
      end
      frames = frames.select.with_index { |one, at| at < MAX_GEM_FRAMES || one[:isOwn] }
      return sql.tap { ask('frames', frames) } if is_recorded
      "#{sql}\n/*holdfast=#{[JSON.generate(frames)].pack('m0')}*/"
    end

    def request(env, &respond)
      headers = { cookie: env['HTTP_COOKIE'], authorization: env['HTTP_AUTHORIZATION'] }.compact
      call(env['REQUEST_METHOD'], env['PATH_INFO'].to_s.dup.force_encoding('UTF-8').scrub, headers, env, &respond)
    end

    # Wraps a test's request or job, so that the hunt can record and replay it. The block returns a Rack
    # response.
    def call(method, url, headers, env = {}, &respond)
      return yield if run || Thread.current[:holdfast_call]
      begin
        key = Thread.current[:holdfast_call] = "#{test}##{@counts[test] += 1}"
        request = { method: method, url: url, headers: headers, body: '', encoding: 'utf8' }
        return record(key, request, env, &respond) if settings['role'] == 'tests'
        is_wanted = settings['entry']['operations'].include?(key)
        leave_image(key, whole_request(request, env), env, &respond) if is_wanted
        response = yield
      ensure
        Thread.current[:holdfast_call] = nil
        ask('passed', { key: key, status: response ? response.first : status_of($!) }) if is_wanted
      end
    end

    private

    def exchange(method, value)
      @socket.puts JSON.generate({ id: 1, method: method, value: value })
      reply = JSON.parse(@socket.readline)
      reply.key?('error') ? raise("holdfast hunt: #{reply['error']}") : reply['value']
    end

    def record(key, request, env)
      memory = File.read('/proc/self/status')[/VmRSS:\s*(\d+)/, 1].to_i * 1024 if File.exist?('/proc/self/status')
      id = ask('begin', { script: test.to_s, isTest: true, image: key, memoryBytes: memory })
      response = yield
    ensure
      ask('end', { id: id, request: request, route: route_of(request[:url], env),
                   status: response ? response.first : status_of($!) })
    end

    def route_of(path, env)
      names = env.fetch('action_dispatch.request.path_parameters', {}).except(:controller, :action, :format).invert
      path.gsub(%r{[^/.]+}) { |part| names.key?(part) ? ":#{names[part]}" : part }
    end

    # Returns the status that production would send for an error. In tests, Rails may raise it instead of answering 404
    # or 409.
    def status_of(error)
      defined?(ActionDispatch) ? ActionDispatch::ExceptionWrapper.status_code_for_exception(error.class.name) : 500
    end

    def whole_request(request, env)
      body = env['rack.input']&.then { |input| input.read.tap { input.rewind } }.to_s.dup.force_encoding('UTF-8')
      headers = env.select { |name, _| name.to_s.match?(/\A(HTTP_|CONTENT_TYPE)/) }.compact
      request.merge(
        url: [request[:url], env['QUERY_STRING']].join('?').chomp('?'),
        headers: headers.to_h { |name, value| [name.delete_prefix('HTTP_').downcase.tr('_', '-'), value.to_s] },
        **(body.valid_encoding? ? { body: body } : { body: [body].pack('m0'), encoding: 'base64' })
      )
    end

    # Rewrites `env`, so that this fork sends a request from another test in place of its own.
    def move(env, request)
      # A controller test bypasses the router and has already chosen its action, so another path would have no effect.
      raise ArgumentError, 'cannot move a request into a controller test' if env.key?('action_dispatch.request.path_parameters')
      path, _, query = request['url'].partition('?')
      body = request['encoding'] == 'utf8' ? request['body'].b : request['body'].unpack1('m')
      env.delete_if { |name, _| name.to_s.match?(/\A(HTTP_|CONTENT_|RAW_POST_DATA|rack\.request\.)/) }
      request['headers'].each { |name, value| env["#{'HTTP_' unless name == 'content-type'}#{name.upcase.tr('-', '_')}"] = value }
      env.update('REQUEST_METHOD' => request['method'], 'PATH_INFO' => path, 'QUERY_STRING' => query,
                 'REQUEST_URI' => request['url'], 'CONTENT_LENGTH' => body.bytesize.to_s,
                 'rack.input' => StringIO.new(body))
    end

    # Forks a process that waits before this call and replays it on demand. Returns only in the original test process.
    # The proxy has no sessions to restore, because Rails drops its connections after a fork, along with the test's
    # transaction.
    def leave_image(key, request, env)
      ask('image', { key: key, request: request, connections: [], hasThreads: Thread.list.size > 1 })
      queues = ObjectSpace.each_object(Queue).select { |one| one.num_waiting > 0 }
      return if Process.fork
      begin
        ObjectSpace.each_object(TCPSocket) { |one| one.close rescue IOError }
        # Shift the clock, unless the test has set or frozen the time itself.
        Time.singleton_class.prepend(Clock) if
          (Time.now.to_f - Process.clock_gettime(Process::CLOCK_REALTIME)).abs < 1 && Time.now != Time.now
        Rails.cache.extend(Cache) if defined?(Rails.cache) && Rails.cache.class.name.match?(/(Memory|Null)Store/)
        queues.each { |one| one.extend(LostQueue) }
        while (@run = ask('next', key)) && (pid = Process.fork)
          Process.detach(pid)
        end
        ask('started', { id: run['id'], pid: Process.pid })
        result = outcome do
          move(env, run['request']) if run['request']
          yield
        end
        ask('finished', { id: run['id'], **result })
      rescue Exception => e
        ask('failed', { key: key, problem: "cannot fork a test (#{e.class}: #{e.message})" })
      ensure
        exit!(0) # The rest of the test must not run again.
      end
    end

    def outcome
      status, headers, body = yield
      text = String.new
      body.each { |part| text << part.b }
      body.close if body.respond_to?(:close)
      { status: status, headers: headers.to_h.transform_keys(&:downcase), body: text.force_encoding('UTF-8').scrub }
    rescue Exception => e
      { status: status_of(e), headers: {}, body: e.class.name }
    end
  end

  # Extends a queue whose consumer thread did not survive the fork. Work that is pushed to it would never run, so a push
  # reports the replay as failed.
  module LostQueue
    %i[push << enq].each do |name|
      define_method(name) { |*|
        HoldfastHunt.ask('finished', { id: HoldfastHunt.run['id'], problem: 'hands work to another thread',
                                       needsThread: true })
      }
    end
  end

  # Lets each run choose the time, so that a token of the test does not expire during the search.
  module Clock
    def now(**) = super + (HoldfastHunt.run&.fetch('aheadMs') || 0) / 1000.0
  end

  # Reports the atomic operations of an in-memory cache, which tests use in place of a shared one. If the application
  # uses them as a lock, that lock does not work between the two processes of a search.
  module Cache
    %i[write increment decrement].each do |name|
      define_method(name) do |key, *rest|
        if name != :write || (rest[1].is_a?(Hash) && rest[1][:unless_exist])
          HoldfastHunt.ask('claim', { port: HoldfastHunt.run['port'], key: key.to_s, cache: self.class.name })
        end
        super(key, *rest)
      end
      ruby2_keywords name
    end
  end

  module Application
    def call(env) = HoldfastHunt.request(env) { super(env) }
  end

  # Controller tests bypass `Application#call`, so their requests are intercepted here.
  module Controller
    def dispatch(name, request, response) = HoldfastHunt.request(request.env) { super(name, request, response) }
  end

  module Job
    def perform_now = HoldfastHunt.call('JOB', self.class.name, {}) { [200, {}, [], super()] }.last
  end

  module Connect
    def connect(*args, &block)
      parsed = PG::Connection.conninfo_parse(PG::Connection.parse_connect_args(*args))
      given = parsed.to_h { |one| [one[:keyword].to_sym, one[:val]] }.compact
      host, port, sslmode = %i[host port sslmode].map { |name| (given[name] || ENV["PG#{name.upcase}"]).to_s[/[^,]*/] }
      port = HoldfastHunt.port_for({ host: host, port: port.empty? ? 5432 : port.to_i, sslmode: sslmode })
      super(given.merge(host: '127.0.0.1', hostaddr: '127.0.0.1', port: port, sslmode: 'disable'), &block).extend(Lines)
    end
  end

  module Lines
    %i[exec async_exec exec_params query].each do |name|
      define_method(name) { |sql, *rest, &block| super(HoldfastHunt.located(sql), *rest, &block) }
    end

    def prepare(name, sql, *rest) = super(name, HoldfastHunt.located(sql), *rest)
  end

  module MinitestTest
    def run
      HoldfastHunt.test = "#{self.class.name}##{name}"
      HoldfastHunt.selected?(HoldfastHunt.test) ? super : Minitest::Result.from(tap { self.time = 0 })
    end
  end

  module RSpecExample
    def run(*) = HoldfastHunt.selected?(HoldfastHunt.test = id) ? super : true
  end

  def self.guard(holder, *names, &target_of)
    holder.prepend(Module.new do
      names.each do |name|
        define_method(name) do |*args, &block|
          HoldfastHunt.check_outside(target_of.call(*args))
          super(*args, &block)
        end
        ruby2_keywords name
        private name if holder.private_method_defined?(name)
      end
    end)
  end

  guard(TCPSocket, :initialize) { |host, port| "#{host}:#{port}" }
  guard(Socket, :connect, :connect_nonblock) { |to| (to.is_a?(String) ? Addrinfo.new(to) : to).inspect_sockaddr }
  program = proc { |*args| "the program #{File.basename(args.flatten.grep(String).first.to_s[/\S*/])}" }
  guard(Kernel, :system, :spawn, :`, &program)
  guard(Process.singleton_class, :spawn, &program)
  guard(IO.singleton_class, :popen, &program)

  patches = { 'Rails::Application' => Application, 'ActionController::Metal' => Controller, 'ActiveJob::Base' => Job,
              'PG' => Connect, 'Minitest::Test' => MinitestTest, 'RSpec::Core::Example' => RSpecExample }
  name_of = Module.instance_method(:name)
  TracePoint.trace(:end) do |point|
    patch = patches.delete(name_of.bind_call(point.self))
    (patch == Connect ? point.self.singleton_class : point.self).prepend(patch) if patch
  end
end
