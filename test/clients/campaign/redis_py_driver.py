"""Makes the calls of drivers.ts with redis-py, at one address, each on a thread of a pool."""

import os
import sys
from concurrent.futures import ThreadPoolExecutor

import redis

client = None


def increment_all(keys, is_transaction):
    batch = client.pipeline(transaction=is_transaction)
    for key in keys:
        batch.incr(key)
    return batch.execute()


def call(verb, words):
    global client
    if verb == "open":
        settings = {"socket_timeout": 35} if words[2] == "tuned" else {}
        client = redis.Redis("127.0.0.1", int(words[3]), decode_responses=True, **settings)
        return []
    if verb == "increment":
        return [client.incr(words[0])]
    if verb == "get":
        return [client.get(words[0])]
    if verb == "scan":
        return list(client.scan_iter(words[0], 1000))
    return increment_all(words, verb == "transaction")


def answer(number, _name, verb, *words):
    try:
        text = " ".join(map(str, ["ok", *call(verb, words)]))
    except Exception as error:
        text = f"error {error!r}"
    os.write(1, f"{number} {text}\n".encode())


threads = ThreadPoolExecutor(8)
for line in sys.stdin:
    threads.submit(answer, *line.split())
os._exit(0)
