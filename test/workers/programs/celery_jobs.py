"""Celery with its defaults. Its worker imports this file; run by Python, the file is the producer. See queues.ts."""

import itertools
import os
import time

from celery import Celery

app = Celery("celery_jobs", broker=os.environ["QUEUE_URL"])


def note(line):
    with open(os.environ["QUEUE_NOTES"], "a") as notes:
        notes.write(f"{line}\n")


@app.task(name="note_job")
def note_job(job):
    note(f"ran {job}")


if __name__ == "__main__":
    for number in itertools.count(1):
        if os.path.exists(os.environ["QUEUE_STOP"]):
            break
        job = f"job-{number:07}"
        try:
            note_job.delay(job)
            note(f"answered {job}")
        except Exception as error:
            note(f"failed {job} {type(error).__name__}")
        time.sleep(float(os.environ["QUEUE_PAUSE_MS"]) / 1000)
