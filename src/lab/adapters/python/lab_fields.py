"""Reads all fields of a node, as field-reader.ts does, and runs none of its code."""

import collections
import enum
import functools
import itertools
import sys
import types

from lab_modules import is_student_module

FIELDS_MAX = 50
VALUES_PER_FIELD_MAX = 400
ITEMS_MAX = 32
DEPTH_MAX = 5
CHARACTERS_MAX = 60
NUMBER_MAX = 10**50
CONTAINERS = {
    dict: "map",
    set: "set",
    frozenset: "set",
    list: "list",
    tuple: "list",
    collections.deque: "list",
}
# The methods come from these types, because a subclass may have replaced them.
BASES = (enum.Enum, bool, int, float, str, types.NoneType, *CONTAINERS)


def read_fields(node):
    members = (each for each in list_members(node) if each[0] != "log")
    fields = itertools.islice(members, FIELDS_MAX)
    return read_items(fields, VALUES_PER_FIELD_MAX, (id(node),))


@functools.lru_cache
def find_base(cls):
    """Returns object for a student's class, and None for a function or a library's."""
    for base in BASES:
        if issubclass(cls, base):
            return base
    is_own = is_student_module(sys.modules.get(cls.__module__))
    return object if is_own or cls is types.SimpleNamespace else None


@functools.lru_cache
def list_slots(cls):
    members = (each for base in cls.__mro__[:-1] for each in vars(base).items())
    return [
        (name, slot)
        for name, slot in members
        if type(slot) is types.MemberDescriptorType and name != "__dict__"
    ]


def list_members(value):
    try:
        members = list(object.__getattribute__(value, "__dict__").items())
    except AttributeError:
        members = []
    for name, slot in list_slots(type(value)):
        try:
            members.append((name, slot.__get__(value)))
        except AttributeError:
            # A slot is empty until its first assignment.
            continue
    return members


def read_items(members, allowance, parents):
    items = []
    for key, value in members:
        name = key[:CHARACTERS_MAX] if type(key) is str else format_scalar(key)
        # Most values are numbers, and this runs after every event.
        if type(value) is int and abs(value) < NUMBER_MAX:
            items.append((name, f"{value}"))
        elif (base := find_base(type(value))) is None or id(value) in parents:
            continue
        elif base is object or base in CONTAINERS:
            items.append((name, read_container(value, base, allowance, parents)))
        else:
            items.append((name, format_scalar(value)))
    return items


def read_container(value, base, allowance, parents):
    if base is object:
        members = list_members(value)
        kind, size = "object", len(members)
    else:
        members = dict.items(value) if base is dict else enumerate(base.__iter__(value))
        kind, size = CONTAINERS[base], base.__len__(value)
    if size > min(ITEMS_MAX, allowance) or len(parents) > DEPTH_MAX:
        return kind, size
    items = read_items(members, allowance / max(1, size), (*parents, id(value)))
    return kind, size, items


def format_scalar(value):
    base = find_base(type(value))
    if base is int:
        return int.__repr__(value) if int.__abs__(value) < NUMBER_MAX else "…"
    if base is str:
        text = str.__getitem__(value, slice(CHARACTERS_MAX))
        return f'"{text}…"' if str.__len__(value) > CHARACTERS_MAX else f'"{text}"'
    if base is enum.Enum:
        return str(dict(list_members(value)).get("_name_"))
    if base is tuple and tuple.__len__(value) <= DEPTH_MAX:
        # A tuple such as (peer, index) may be the key of a dict.
        items = tuple.__iter__(value)
        return ",".join(format_scalar(i) for i in items if type(i) in (int, str))
    return base.__repr__(value) if base in (bool, float, types.NoneType) else "{…}"
