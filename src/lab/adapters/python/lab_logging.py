"""Gives each node its own loggers, so that a line has the format of its node."""

import logging


class Loggers:
    """The root logger of one node, and all loggers below it. A new one is active."""

    # The loggers that the module logging uses.
    active: "Loggers | None" = None

    def __init__(self) -> None:
        self.root = logging.RootLogger(logging.WARNING)
        self.root.root = self.root
        self.manager = logging.Manager(self.root)
        self.saved_fields: list[tuple[object, dict]] = []
        self.activate()

    def activate(self) -> None:
        Loggers.active = self
        logging.root = self.root
        # Replacing the manager would change a class, and so empty Python's caches.
        logging.Logger.manager.__dict__ = vars(self.manager)

    def list_loggers(self) -> list:
        """The list includes placeholders, which have no handlers."""
        return [self.root, *self.manager.loggerDict.values()]

    def list_handlers(self) -> list[logging.Handler]:
        lists = [getattr(logger, "handlers", ()) for logger in self.list_loggers()]
        return [handler for handlers in lists for handler in handlers]

    def close(self) -> None:
        """The garbage collector would close the files of many starts too late."""
        for handler in self.list_handlers():
            handler.close()

    def save(self) -> None:
        """Records what the node's modules have set up while they were loaded."""
        parts = [self.manager, *self.list_loggers(), *self.list_handlers()]
        self.saved_fields = [(part, copy_fields(vars(part))) for part in parts]

    def restore(self) -> None:
        """Undoes what the node has set since then, as a crash does."""
        for part, fields in self.saved_fields:
            vars(part).update(copy_fields(fields))


def copy_fields(fields: dict) -> dict:
    return {
        name: value.copy() if isinstance(value, (dict, list)) else value
        for name, value in fields.items()
    }


def replace_handler(logger: logging.Logger, handler: logging.Handler) -> None:
    """A start that restores nothing may add the same handler again."""
    others = [each for each in logger.handlers if type(each) is not type(handler)]
    logger.handlers = [*others, handler]


logging.Logger.addHandler = replace_handler
