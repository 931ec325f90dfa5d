# redis-rb by Sentinel, as writers.ts runs it.
require "redis"

prefix, password, *ports = ARGV
sentinels = ports.map { |port| { host: "127.0.0.1", port: port.to_i, password: password } }

client = Redis.new(url: "redis://mymaster/3", sentinels: sentinels, role: :master)

$stdout.sync = true
puts "version #{Redis::VERSION}"
(0..).each do |number|
  begin
    client.incr("#{prefix}:#{number}")
    puts "answered #{number}"
  rescue Redis::BaseError => error
    puts "failed #{number} #{error.message}"
    sleep 0.1
  end
  sleep 0.01
end
