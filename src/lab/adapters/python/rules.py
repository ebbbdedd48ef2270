"""Compiles a student's files into the folder "student", and checks the lab's rules.

It prints the paths of the files and the first error as JSON. See compile.ts.
"""

import ast
import json
import py_compile
import shutil
import sys
from pathlib import Path

CLOCK = (
    "because every run must be repeatable.",
    "Call io.set_timer(name, ms), and do the work in on_timer(name).",
)
THREADS = (
    "because a node handles one event at a time.",
    "Return at once, without locks. Replies arrive in later calls of on_message, "
    "and io.set_timer(name, ms) calls on_timer(name) later.",
)
NETWORK = ("because it simulates the network.", "Call io.send(to, message).")
EXIT = ("because it would end all nodes.", "Raise an exception to stop.")

# The reason and the remedy for each name that a node must not use, with all below it.
REFUSED_NAMES = {
    **dict.fromkeys(["time", "sched", "signal"], CLOCK),
    **dict.fromkeys(["datetime.datetime", "datetime.date"], CLOCK),
    **dict.fromkeys(["threading", "_thread", "asyncio", "concurrent"], THREADS),
    **dict.fromkeys(["multiprocessing", "subprocess", "os.fork"], THREADS),
    **dict.fromkeys(["os._exit", "os.abort", "os.kill"], EXIT),
    "socket": NETWORK,
}


class Refusal(Exception):
    def __init__(self, name, rule, path, line):
        reason, remedy = rule
        self.report = {
            "kind": "convention",
            "message": f"The lab cannot run {name}, {reason}",
            "remedy": remedy,
            "trace": f"{path}:{line}",
        }


def list_imports(tree):
    """Yields each imported name as (variable, its meaning, full name, statement)."""
    for node in ast.walk(tree):
        if isinstance(node, ast.Import):
            for alias in node.names:
                meaning = alias.name if alias.asname else alias.name.split(".")[0]
                yield alias.asname or meaning, meaning, alias.name, node
        elif isinstance(node, ast.ImportFrom):
            for alias in node.names:
                name = f"{node.module}.{alias.name}" if node.module else alias.name
                yield alias.asname or alias.name, name, name, node


def check_name(name, path, line):
    for refused_name, rule in REFUSED_NAMES.items():
        if f"{name}.".startswith(f"{refused_name}."):
            raise Refusal(name, rule, path, line)


def check_rules(tree, path):
    """Refuses the first use of a forbidden name. An unused import does no harm."""
    meanings = {}
    for variable, meaning, _, statement in list_imports(tree):
        meanings[variable] = meaning
        if variable == "*":
            check_name(meaning, path, statement.lineno)

    # The sort is stable, so time.sleep stays ahead of the name time within it.
    for node in sorted(ast.walk(tree), key=lambda node: getattr(node, "lineno", 0)):
        if isinstance(node, ast.AsyncFunctionDef):
            raise Refusal("async functions", THREADS, path, node.lineno)
        if isinstance(node, (ast.Attribute, ast.Name)):
            variable, dot, rest = ast.unparse(node).partition(".")
            if variable in meanings and "(" not in rest:
                check_name(meanings[variable] + dot + rest, path, node.lineno)


def list_imported_paths(tree, path, root):
    """Yields the files that the imports may mean, whether they exist or not."""
    for _, _, name, statement in list_imports(tree):
        level = getattr(statement, "level", 0)
        folder = path.parents[level - 1] if 0 < level <= len(path.parents) else root
        for part in name.split("."):
            yield folder / f"{part}.py"
            folder /= part
            if not folder.is_dir():
                break
            yield folder / "__init__.py"


def compile_files(paths):
    """Adds the imported files to paths, which at first has only the node's file."""
    root = paths[0].parent
    for path in paths:
        if not path.is_file():
            continue
        copy = Path("student", path.relative_to(root))
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(path, copy)
        try:
            py_compile.compile(str(copy), doraise=True)
        except py_compile.PyCompileError as failure:
            error = failure.exc_value
            message = f"{type(error).__name__}: {getattr(error, 'msg', error)}"
            message += f" (Python {sys.version.split()[0]})"
            trace = f"{copy}:{getattr(error, 'lineno', None)}"
            return {"kind": "syntax", "message": message, "trace": trace}

        tree = ast.parse(copy.read_bytes())
        check_rules(tree, copy)
        for imported_path in list_imported_paths(tree, path, root):
            if imported_path not in paths and imported_path.is_relative_to(root):
                paths.append(imported_path)
    return None


def main():
    paths = [Path(sys.argv[1])]
    try:
        error = compile_files(paths)
    except Refusal as refusal:
        error = refusal.report
    print(json.dumps({"paths": [str(path) for path in paths], "errors": [error] if error else []}))


main()
