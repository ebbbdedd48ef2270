"""Loads the student's modules once for each node, as if each had a process."""

import gc
import importlib.util
import sys
from pathlib import Path
from types import BuiltinFunctionType, FunctionType, ModuleType

STUDENT_FOLDER = sys.argv[1]
ENTRY_PATH = Path(STUDENT_FOLDER, Path(sys.argv[2]).name)
IS_NAME_TAKEN = ENTRY_PATH.stem in sys.stdlib_module_names
ENTRY_NAME = "raft" if IS_NAME_TAKEN else ENTRY_PATH.stem


def is_student_module(module):
    path = getattr(module, "__file__", None) or ""
    return isinstance(path, str) and path.startswith(STUDENT_FOLDER)


class Modules:
    """One copy of the modules, with its own class and module variables.

    A crash must reset these variables. Loading the modules again at each of the many
    thousand starts would be slow, so has_changed() tells when it is necessary.
    """

    def __init__(self):
        for name, module in list(sys.modules.items()):
            if is_student_module(module):
                del sys.modules[name]
        spec = importlib.util.spec_from_file_location(ENTRY_NAME, ENTRY_PATH)
        self.entry = sys.modules[ENTRY_NAME] = importlib.util.module_from_spec(spec)
        spec.loader.exec_module(self.entry)

        self.namespaces = []
        self.objects = []
        self.find_variables()
        self.first_values = self.list_values()

    def find_variables(self):
        """Collects the student's modules and classes, and all objects within them."""
        modules = {
            name for name, each in sys.modules.items() if is_student_module(each)
        }
        unvisited = [sys.modules[name] for name in modules]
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
                    unvisited += [value.__defaults__, value.__kwdefaults__]
                    unvisited += value.__closure__ or ()
            elif not isinstance(value, BuiltinFunctionType):
                self.objects.append(value)
                unvisited += gc.get_referents(value)

    def list_values(self):
        variables = [list_variables(namespace) for namespace in self.namespaces]
        return variables, gc.get_referents(*self.objects)

    def has_changed(self):
        return self.list_values() != self.first_values


def list_variables(namespace):
    """Leaves out names such as __slotnames__, in which Python keeps its own caches."""
    return [item for item in namespace.items() if not item[0].startswith("__")]
