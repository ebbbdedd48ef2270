"""Hosts the instances of a student's class Raft. The protocol is in child-program.ts."""

import contextlib
import enum
import faulthandler
import io
import json
import math
import os
import random
import reprlib
import signal
import site
import sys
import threading
import time
import traceback
from importlib.machinery import PathFinder

from lab_fields import read_fields
from lab_logging import Loggers
from lab_modules import STUDENT_FOLDER, Modules, OwnPathFinder

FIELD_NAMES = {
    "role": "role",
    "currentTerm": "current_term",
    "votedFor": "voted_for",
    "commitIndex": "commit_index",
    "matchIndex": "match_index",
    "snapshotIndex": "snapshot_index",
    "snapshotTerm": "snapshot_term",
}
MISSING = object()
MEMORY_BYTES_MAX = 256 << 20
# The first import of a library takes much longer than an event.
LOAD_SECONDS_MAX = 3
TICK_SECONDS = 0.01
# An event may use no CPU time for this many times as long as it may compute.
WAIT_FACTOR = 4

# The node must reach neither the requests nor the replies, not even through input().
requests = open(os.dup(0), "rb")
replies = open(os.dup(1), "wb")
os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
os.dup2(2, 1)

encode_data = json.JSONEncoder(separators=(",", ":"), allow_nan=False).encode
encode_anything = json.JSONEncoder(
    skipkeys=True, default=reprlib.repr, allow_nan=False
).encode
decode = json.JSONDecoder().raw_decode


class Event:
    """What is known about the event that is being handled."""

    def __init__(self):
        self.count = 0
        self.lines = []
        self.random_value = 0.0
        self.random_count = 0
        self.is_muted = False
        self.reads_all_fields = False
        self.is_loading = False
        self.cpu_seconds_max = 1.0
        # The main thread holds this lock whenever it runs none of the student's code.
        self.idle_lock = threading.Lock()


event = Event()


class ConventionError(BaseException):
    """Has a message and a remedy. The student's "except Exception" does not hide it."""


def encode_value(value):
    return repr(value) if type(value) in (int, float) else encode_anything(value)


def encode_copy(value, subject):
    try:
        return encode_data(value)
    except (TypeError, ValueError) as error:
        raise ConventionError(
            f"{subject} is not plain data: {error}.",
            "Use only numbers, strings, booleans, None, lists and dicts. "
            "dataclasses.asdict() makes a dict, and list() makes a list of a set.",
        ) from None


def record_call(line):
    if not event.is_muted:
        caller = sys._getframe(2)
        place = f"{caller.f_code.co_filename}:{caller.f_lineno}"
        event.lines.append(f"caller\t{encode_data(place)}\n")
    event.lines.append(line)


def generate_random(*_):
    """Follows generateRandom in sandbox.ts, so that all languages get the same runs."""
    index = event.random_count
    event.random_count += 1
    if index == 0:
        return event.random_value
    scattered = (event.random_value * 9973 + index * math.sqrt(2)) % 1
    if index >= 8:
        return scattered
    return (math.floor(event.random_value * 10) + scattered) / 10


class Io:
    random = generate_random

    def __init__(self, id, peers):
        self.id = id
        self.peers = peers

    def send(self, to, message):
        text = encode_copy(message, "The message")
        label = message.get("type", "message") if isinstance(message, dict) else None
        record_call(f"send\t{encode_value(to)}\t{encode_value(label)}\t{text}\n")

    def set_timer(self, name, delay_ms):
        record_call(f"setTimer\t{encode_value(name)}\t{encode_value(delay_ms)}\n")

    def clear_timer(self, name):
        record_call(f"clearTimer\t{encode_value(name)}\n")

    def persist(self, state):
        record_call(f"persist\t{encode_copy(state, 'The persisted state')}\n")

    def apply(self, command):
        record_call(f"apply\t{encode_value(copy_entry(command))}\n")

    def restore(self, data):
        record_call(f"restore\t{encode_value(data)}\n")

    def answer(self, id):
        record_call(f"answer\t{encode_value(id)}\n")


class Output(io.TextIOBase):
    """Takes the place of stdout and stderr, and costs little while nobody reads it."""

    def write(self, text):
        if not event.is_muted:
            os.write(2, text.encode(errors="replace"))
        return len(text)


def copy_entry(entry):
    """An entry may be a dict, or an object such as a dataclass."""
    if isinstance(entry, dict):
        return dict(entry)
    if hasattr(entry, "term") and hasattr(entry, "command"):
        return {"term": entry.term, "command": entry.command}
    return entry


class Instance:
    """A node, and what the lab has last been told of its fields and its log."""

    loggers = None
    modules = None
    node = None

    def start(self, id, peers, saved):
        self.node = None
        self.values = None
        self.log = []
        if self.modules is None or self.modules.has_changed():
            event.is_loading = True
            restart_last_resort(LOAD_SECONDS_MAX)
            if self.loggers is not None:
                self.loggers.close()
            self.loggers = Loggers()
            self.modules = Modules()
            self.loggers.save()
            event.is_loading = False
            event.random_count = 0
        elif not event.is_muted:
            # Most starts are muted, and would only set up again what nobody reads.
            self.loggers.restore()
        restart_last_resort(event.cpu_seconds_max)
        if not hasattr(self.modules.entry, "Raft"):
            raise ConventionError("The file has no class Raft.", "Write: class Raft:")

        self.node = self.modules.entry.Raft(Io(id, peers), saved)
        methods = {5: "on_snapshot", 6: "on_read"}
        stages = [stage for stage, name in methods.items() if hasattr(self.node, name)]
        details = {"optionalStages": stages, "cpuMs": 1000 * time.process_time()}
        event.lines.append(f"started\t{encode_data(details)}\n")

    def handle(self, kind, number, value):
        if self.loggers is not Loggers.active and self.loggers is not None:
            self.loggers.activate()
        if kind == "message":
            self.node.on_message(number, value)
        elif kind == "timer":
            self.node.on_timer(value)
        elif kind == "command":
            self.node.on_command(value)
        elif kind == "snapshot":
            self.node.on_snapshot(number, value)
        elif kind == "read":
            self.node.on_read(number)
        else:
            self.start(number, value["peers"], value["saved"])
        self.report_fields()
        self.report_log()

    def report_fields(self):
        values = [getattr(self.node, name, MISSING) for name in FIELD_NAMES.values()]
        if values == self.values:
            return
        # The node changes match_index in place.
        self.values = [v.copy() if isinstance(v, (dict, list)) else v for v in values]

        fields = {
            key: value.name if isinstance(value, enum.Enum) else value
            for key, value in zip(FIELD_NAMES, values)
            if value is not MISSING
        }
        event.lines.append(f"fields\t{encode_anything(fields)}\n")

    def report_all_fields(self):
        if self.node is not None:
            event.lines.append(f"allFields\t{encode_data(read_fields(self.node))}\n")

    def report_log(self):
        log = getattr(self.node, "log", None)
        if log == self.log:
            return
        if not isinstance(log, list):
            remedy = 'Give the node a log that is a list of {"term": …, "command": …}.'
            raise ConventionError(f"log is {reprlib.repr(log)}.", remedy)

        kept_count = 0
        for entry, old_entry in zip(log, self.log):
            if entry != old_entry and copy_entry(entry) != old_entry:
                break
            kept_count += 1
        if kept_count == len(log) == len(self.log):
            return
        new_entries = [copy_entry(entry) for entry in log[kept_count:]]
        self.log[kept_count:] = new_entries
        event.lines.append(f"log\t{kept_count}\t{encode_anything(new_entries)}\n")


def format_error(report, frames):
    """Formats the line of an error. The frames begin with the innermost one."""
    places = [f"{frame.f_code.co_filename}:{line}" for frame, line in frames]
    report["trace"] = "\n".join(places[:50])
    return f"error\t{encode_data(report)}\n"


def explain_load_failure(error):
    """Names the version, because a later one may have what is missing."""
    version = f"Python {sys.version.split()[0]}"
    if not isinstance(error, ModuleNotFoundError) or error.name is None:
        message = f"{type(error).__name__}: {error} ({version})"
        return {"kind": "syntax", "message": message}
    return {
        "kind": "import",
        "message": f"The lab cannot import {error.name}.",
        "remedy": "You can import your own files from the folder of your node, "
        f"and the standard library of {version}, but no packages.",
        **({"refusedPath": str(error.path)} if error.path else {}),
    }


def format_exception(error, node, was_loading):
    # From Python 3.14 on, an annotation may name a class that is defined later.
    lacks_name = was_loading and isinstance(error, (NameError, AttributeError))
    if isinstance(error, ConventionError):
        report = {
            "kind": "convention",
            "message": error.args[0],
            "remedy": error.args[1],
        }
    elif isinstance(error, ImportError) or lacks_name:
        report = explain_load_failure(error)
    elif isinstance(error, RecursionError):
        report = {"kind": "recursion"}
    elif isinstance(error, MemoryError):
        limit_memory(None)
        event.lines.clear()
        report = {"kind": "memory"}
    else:
        report = {"kind": "exception", "message": f"{type(error).__name__}: {error}"}

    if report["kind"] in ("convention", "exception"):
        formatter = reprlib.Repr()
        formatter.maxlist = formatter.maxdict = 20
        formatter.maxother = 100
        fields = getattr(node, "__dict__", {}).items()
        report["fields"] = {
            name: formatter.repr(value) for name, value in fields if name != "io"
        }
    return format_error(report, reversed(list(traceback.walk_tb(error.__traceback__))))


def limit_memory(bytes_max):
    """Sets or lifts the limit, where the system has one. Linux enforces it."""
    with contextlib.suppress(ImportError, ValueError):
        import resource

        _, hard_limit = resource.getrlimit(resource.RLIMIT_DATA)
        resource.setrlimit(resource.RLIMIT_DATA, (bytes_max or hard_limit, hard_limit))


def end_endless_event(kind):
    frame = sys._current_frames()[threading.main_thread().ident]
    line = format_error({"kind": kind}, traceback.walk_stack(frame))
    # The lab may be gone, and the process must end all the same.
    with contextlib.suppress(OSError):
        replies.write(f"{line}\n".encode())
        replies.flush()
    os._exit(1)


def restart_last_resort(seconds_max):
    """A loop within a built-in function never lets the watchdog run.

    Then this timer of CPU time expires, and faulthandler prints the stack.
    """
    if hasattr(signal, "SIGPROF"):
        signal.setitimer(signal.ITIMER_PROF, seconds_max + 1)


def watch():
    """Ends the process if an event does not end.

    It reads the CPU time of the main thread, so a busy machine does not count against
    the node. An event is blocked if this thread gets many turns and that one gets none.
    """
    watched_count = None
    while True:
        time.sleep(TICK_SECONDS)
        with event.idle_lock:
            seconds_max = (
                LOAD_SECONDS_MAX if event.is_loading else event.cpu_seconds_max
            )
            restart_last_resort(seconds_max)

            cpu_seconds = time.process_time() - time.thread_time()
            if (event.count, event.is_loading) != watched_count:
                watched_count = (event.count, event.is_loading)
                start_seconds = progress_seconds = cpu_seconds
                waiting_ticks = 0
            elif cpu_seconds - start_seconds > seconds_max:
                end_endless_event("loop")
            elif cpu_seconds - progress_seconds > TICK_SECONDS:
                progress_seconds = cpu_seconds
                waiting_ticks = 0
            elif waiting_ticks * TICK_SECONDS > WAIT_FACTOR * seconds_max:
                end_endless_event("blocked")
            else:
                waiting_ticks += 1


def prepare_process():
    sys.path[0] = STUDENT_FOLDER
    sys.meta_path[sys.meta_path.index(PathFinder)] = OwnPathFinder
    sys.stdout = sys.stderr = Output()
    # The option -S leaves out exit(), quit() and help().
    site.setquit()
    site.sethelper()

    # Every generator draws from the lab. The adversary expects a small random value to
    # give a short timeout, which _randbelow ensures for randint and its relatives.
    random.random = generate_random
    for generator in (random.Random, random.SystemRandom):
        generator.random = generate_random
        generator._randbelow = lambda _, count: int(generate_random() * count)

    faulthandler.enable(2)
    if hasattr(signal, "SIGPROF"):
        faulthandler.register(signal.SIGPROF, 2, chain=True)
    event.idle_lock.acquire()
    threading.Thread(target=watch, daemon=True).start()
    limit_memory(MEMORY_BYTES_MAX)


def main():
    prepare_process()
    instances = {}
    for request in requests:
        kind, *fields = request.decode().split("\t")
        if kind == "settings":
            event.is_muted = fields[0] == "true"
            event.cpu_seconds_max = float(fields[1]) / 1000
            event.reads_all_fields = fields[2].strip() == "true"
            continue

        instance_id, random_value, number, text = fields
        if instance_id not in instances:
            instances[instance_id] = Instance()
        instance = instances[instance_id]
        event.count += 1
        event.random_value = float(random_value)
        event.random_count = 0

        event.idle_lock.release()
        try:
            try:
                instance.handle(kind, int(number), decode(text)[0])
            finally:
                if event.reads_all_fields:
                    instance.report_all_fields()
        except BaseException as error:
            was_loading, event.is_loading = event.is_loading, False
            event.lines.append(format_exception(error, instance.node, was_loading))
        event.idle_lock.acquire()

        event.lines.append("\n")
        replies.write("".join(event.lines).encode())
        replies.flush()
        event.lines.clear()


main()
