# Sidekiq with its defaults. Its process loads this file as the worker; run by Ruby, the file is the producer. See queues.ts.
require "sidekiq"

REDIS = { url: ENV.fetch("QUEUE_URL") }
REDIS[:network_timeout] = 35 if ENV.key?("QUEUE_TUNED")
Sidekiq.configure_server { |config| config.redis = REDIS.dup }
Sidekiq.configure_client { |config| config.redis = REDIS.dup }

def note(line) = File.write(ENV.fetch("QUEUE_NOTES"), "#{line}\n", mode: "a")

class NoteJob
  include Sidekiq::Job
  def perform(job) = note("ran #{job}")
end

if $PROGRAM_NAME == __FILE__
  number = 0
  until File.exist?(ENV.fetch("QUEUE_STOP"))
    job = format("job-%07d", number += 1)
    begin
      NoteJob.perform_async(job)
      note("answered #{job}")
    rescue StandardError => error
      note("failed #{job} #{error.class}")
    end
    sleep(Float(ENV.fetch("QUEUE_PAUSE_MS")) / 1000)
  end
end
