# ruby-redis. What each of these programs does: tests/clients/run.
require "connection_pool"
require "redis"

def check(good, what)
  abort("not so: #{what}") unless good
end

port, stream = ARGV
tls = ENV["CA"] ? { ssl: true, ssl_params: { ca_file: ENV["CA"] } } : {}
redis = Redis.new(host: "localhost", port: port.to_i, **tls)
made = Hash[*redis.call("EAPPEND", stream, "Made", "PAYLOAD", "a\0b")]
check(made["event_id"].length == 36 && made["stream_version"] == 0, made)
event = Hash[*redis.call("EGET", made["event_id"])]
check(event["payload"] == "a\0b" && event["stream_id"] == stream, event)
begin
  redis.call("EAPPEND", stream, "Made", "EXPECTED_VERSION", "empty")
  abort("a wrong version was taken")
rescue Redis::CommandError => error
  check(error.message.start_with?("WRONGVER "), error.message)
end
page = Hash[*redis.call("ESCAN", stream, "-", "+")]
check(page["has_more"] == 0 && page["events"].length == 1, page)
check(redis.call("ESVER", stream) == 0, "one event")
check(redis.info["redis_version"] == "7.0.0", "INFO is read")

stream += "-redis"
check(redis.xadd(stream, { event_name: "Made", payload: "a\0b" }) == "0-1", "XADD")
id, event = redis.xrange(stream).first
check(id == "0-1" && event["payload"] == "a\0b", event)
check(redis.xread(stream, "0", count: 10, block: 1000)[stream].length == 1, "XREAD")
counted = [true, false].map do |disturbed|
  redis.watch(stream) do
    redis.xadd(stream, { event_name: "Faster" }) if disturbed
    redis.multi { |transaction| transaction.xadd(stream, { event_name: "Counted" }) }
  end
end
check(counted == [nil, ["2-1"]], counted)

# Eight threads share a pool. Each wants 30 of the 100 that there are.
pool = ConnectionPool.new(size: 4, timeout: 120) { Redis.new(host: "localhost", port: port.to_i, **tls) }
source, *targets = accounts = (0..8).map { |n| "#{stream}-account-#{n}" }
opened = redis.multi { |all| accounts.each { |account| all.xadd(account, { cents: 100 }) } }
check(opened == ["0-1"] * 9, opened)
balance = ->(connection, account) { connection.xrange(account).sum { |_, fields| fields["cents"].to_i } }
transfer = lambda do |own, target|
  own.watch(source) do
    next own.unwatch if balance.(own, source) < 30

    own.multi do |all|
      all.xadd(source, { cents: -30 })
      all.xadd(target, { cents: 30 })
    end
  end
end
targets.map { |target| Thread.new { pool.with { |own| nil until transfer.(own, target) } } }.each(&:join)
balances = accounts.map { |account| balance.(redis, account) }.sort
check(balances == [10] + [100] * 5 + [130] * 3, balances)

# Each of eight threads wants one of a course's three places.
school = "#{stream}-school"
query = ["EVENT", 1, "Joined", "TAGS", school]
join = lambda do |student|
  page = Hash[*pool.with { |own| own.call("EQUERY", "{#{school}}", *query) }]
  next false if page["events"].length == 3
  stored = pool.with do |own|
    own.multi do |both|
      both.call("EUNLESS", "{#{school}}", "AFTER", page["position"], *query)
      both.xadd(school, { event_name: "Joined", tags: "#{school},student:#{student}" })
    end
  end
  stored ? true : join.(student)
end
joined = (0...8).map { |student| Thread.new { join.(student) } }.map(&:value)
check(joined.count(true) == 3 && redis.xrange("$tag-#{school}").length == 3, joined)

start, = redis.xrevrange("$all", count: 1).first
ids = (0...8).map { |n| Hash[*redis.call("EAPPEND", "#{stream}-#{n}", "Made")]["position"].to_i.divmod(10**6).join("-") }
entries = redis.xrange("$all", "(#{start}", "+")
check(entries.map(&:first) == ids, entries)
check(redis.xread("$all", ids[5], block: 1000) == { "$all" => entries[6..] }, "XREAD of $all")
puts "ok"
