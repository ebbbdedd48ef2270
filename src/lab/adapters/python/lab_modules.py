"""Loads the student's modules once for each node, as if each had a process."""

import builtins
import gc
import importlib.util
import sys
from array import array
from collections.abc import Iterator
from importlib.machinery import PathFinder, SourceFileLoader
from io import IOBase
from pathlib import Path
from types import BuiltinFunctionType, FunctionType, ModuleType

STUDENT_FOLDER = sys.argv[1]
ENTRY_PATH = Path(STUDENT_FOLDER, Path(sys.argv[2]).name)
IS_NAME_TAKEN = ENTRY_PATH.stem in sys.stdlib_module_names
ENTRY_NAME = "raft" if IS_NAME_TAKEN else ENTRY_PATH.stem
# After the adapter's own folder, sys.path has those of the standard library.
FOLDERS = [STUDENT_FOLDER, *sys.path[1:]]


def is_student_module(module):
    """A folder without __init__.py is a module too, with a path instead of a file."""
    path = getattr(module, "__file__", None)
    path = path or next(iter(getattr(module, "__path__", ())), "")
    return isinstance(path, str) and path.startswith(STUDENT_FOLDER)


class Modules:
    """One copy of the modules, with its own class and module variables.

    A crash must reset these variables. Loading the modules again at each of the many
    thousand starts would be slow, so has_changed() tells when it is necessary.
    """

    # The copy whose modules are in sys.modules.
    active = None

    def __init__(self):
        self.module_by_name = {}
        self.variables = []
        self.is_loading = False
        self.load(self.load_entry)

    def load_entry(self):
        # Python would find no loader for an extension in capitals.
        loader = SourceFileLoader(ENTRY_NAME, str(ENTRY_PATH))
        spec = importlib.util.spec_from_loader(ENTRY_NAME, loader)
        self.entry = sys.modules[ENTRY_NAME] = importlib.util.module_from_spec(spec)
        spec.loader.exec_module(self.entry)

    def load(self, run_import):
        """Runs an import on this copy, and takes in the modules that it adds."""
        if self.is_loading:
            return run_import()
        if Modules.active is not self:
            for name in Modules.active.module_by_name if Modules.active else ():
                sys.modules.pop(name, None)
            sys.modules.update(self.module_by_name)
            Modules.active = self

        module_count = len(sys.modules)
        self.is_loading = True
        try:
            return run_import()
        finally:
            self.is_loading = False
            if len(sys.modules) != module_count:
                self.add_new_modules()

    def add_new_modules(self):
        new_modules = {
            name: module
            for name, module in list(sys.modules.items())
            if is_student_module(module) and name not in self.module_by_name
        }
        self.module_by_name.update(new_modules)
        for module in new_modules.values():
            module.__lab_modules__ = self
        self.variables.append(Variables(new_modules))

    def has_changed(self):
        return any(each.has_changed() for each in self.variables)


def import_own_copy(name, globals=None, locals=None, fromlist=(), level=0):
    """An import within a function runs when sys.modules may belong to another node."""
    owner = (globals or {}).get("__lab_modules__")
    if owner is None:
        return import_module(name, globals, locals, fromlist, level)
    return owner.load(lambda: import_module(name, globals, locals, fromlist, level))


import_module = builtins.__import__
builtins.__import__ = import_own_copy


class OwnPathFinder(PathFinder):
    """Refuses a folder that a node adds to sys.path, which another machine may lack."""

    @classmethod
    def find_spec(cls, name, path=None, target=None):
        spec = super().find_spec(name, FOLDERS if path is None else path, target)
        if spec is None and path is None and (other := super().find_spec(name)):
            origin = other.origin or next(iter(other.submodule_search_locations))
            raise ModuleNotFoundError(f"No module named {name!r}", name=name, path=origin)
        return spec


class Variables:
    """The variables of some modules, and their values directly after the import."""

    def __init__(self, modules):
        self.namespaces = []
        self.objects = []
        self.find_variables(modules)
        self.first_values = self.list_values()
        self.has_hidden_state = any(map(hides_state, self.objects))

    def find_variables(self, modules):
        """Collects the student's modules and classes, and all objects within them."""
        unvisited = list(modules.values())
        visited_ids = set()
        while unvisited:
            value = unvisited.pop()
            if id(value) in visited_ids or type(value).__module__ == "logging":
                continue
            visited_ids.add(id(value))

            if isinstance(value, ModuleType):
                if value.__name__ in modules:
                    self.namespaces.append(vars(value))
                    unvisited += [each for _, each in list_variables(vars(value))]
            elif isinstance(value, type):
                if value.__module__ in modules:
                    self.namespaces.append(vars(value))
                    unvisited += vars(value).values()
            elif isinstance(value, FunctionType):
                if value.__module__ in modules:
                    unvisited += [value.__defaults__, value.__kwdefaults__, vars(value)]
                    unvisited += value.__closure__ or ()
            elif not isinstance(value, BuiltinFunctionType):
                self.objects.append(value)
                unvisited += gc.get_referents(value)

    def list_values(self):
        variables = [list_variables(namespace) for namespace in self.namespaces]
        return variables, gc.get_referents(*self.objects)

    def has_changed(self):
        return self.has_hidden_state or self.list_values() != self.first_values


def hides_state(value):
    """Whether an object can change without a trace, as itertools.count() does.

    A stream such as sys.stderr is an iterator too, but it belongs to the process.
    """
    kind = type(value)
    return issubclass(kind, (Iterator, array, bytearray)) and not issubclass(kind, IOBase)


def list_variables(namespace):
    """Leaves out names such as __slotnames__, in which Python keeps its own caches."""
    return [item for item in namespace.items() if not item[0].startswith("__")]
