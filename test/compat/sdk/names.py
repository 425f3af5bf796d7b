"""Prints the public API of the package tierq, one fact a line. A compatible change only adds lines.

The facts leave out annotations. Instead, mypy checks the programs that were written for each release.
"""

import ast
import inspect
import textwrap
from collections.abc import Callable, Iterator
from inspect import Parameter
from typing import Any, is_typeddict

import tierq


def is_public(name: str) -> bool:
    return not name.startswith("_") or name in ("__enter__", "__exit__")


def is_ours(cls: type) -> bool:
    return cls.__module__.partition(".")[0] == "tierq"


def describe(name: str, value: Any) -> Iterator[str]:
    yield name
    if is_typeddict(value):
        yield from (f"{name}[{key}]" for key in value.__annotations__)
        yield from (f"{name}[{key}] is optional" for key in value.__optional_keys__)
        if not value.__required_keys__:
            yield f"{name} may be empty"
    elif inspect.isclass(value):
        yield from describe_class(name, value)
    elif callable(value):
        yield from describe_function(name, value, skip=0)


def describe_class(name: str, cls: type[Any]) -> Iterator[str]:
    for base in cls.__mro__[1:-1]:
        if not is_ours(base) or base.__name__ in tierq.__all__:
            yield f"{name} extends {base.__name__}"
    if inspect.isfunction(cls.__init__):
        yield from describe_function(name, cls.__init__, skip=1)
    for member in filter(is_public, members(cls)):
        yield f"{name}.{member}"
        value = inspect.getattr_static(cls, member, None)
        if isinstance(value, classmethod | staticmethod):
            yield f"{name}.{member} needs no instance"
            yield from describe_function(f"{name}.{member}", getattr(cls, member), skip=0)
        elif inspect.isfunction(value):
            yield from describe_function(f"{name}.{member}", value, skip=1)


def members(cls: type) -> Iterator[str]:
    """Yield the methods, the fields, and the attributes that a method assigns to self."""
    for owner in filter(is_ours, cls.__mro__):
        yield from vars(owner)
        yield from inspect.get_annotations(owner)
        for node in ast.walk(ast.parse(textwrap.dedent(inspect.getsource(owner)))):
            match node:
                case ast.Attribute(value=ast.Name(id="self"), ctx=ast.Store()):
                    yield node.attr


def describe_function(name: str, function: Callable[..., object], skip: int) -> Iterator[str]:
    yield f"{name}() is {'async' if inspect.iscoroutinefunction(function) else 'not async'}"
    named = []
    for position, parameter in enumerate(list(inspect.signature(function).parameters.values())[skip:], 1):
        if parameter.kind is Parameter.VAR_POSITIONAL:
            yield f"{name}(*)"
        elif parameter.kind is Parameter.VAR_KEYWORD:
            yield f"{name}(**) takes {parameter.annotation}"
        else:
            named.append(parameter)
            yield from describe_parameter(name, position, parameter)
    # A new required parameter removes the lowest count.
    required = sum(parameter.default is Parameter.empty for parameter in named)
    yield from (f"{name}() takes {count} arguments" for count in range(required, len(named) + 1))


def describe_parameter(function: str, position: int, parameter: Parameter) -> Iterator[str]:
    if parameter.kind is not Parameter.POSITIONAL_ONLY:
        yield f"{function}({parameter.name}=)"
    if parameter.kind is not Parameter.KEYWORD_ONLY:
        yield f"{function}({parameter.name}) is argument {position}"
    if parameter.default is not Parameter.empty:
        yield f"{function}({parameter.name}) defaults to {parameter.default!r}"


if __name__ == "__main__":
    facts = {fact for name in tierq.__all__ for fact in describe(name, getattr(tierq, name))}
    print(*sorted(facts), sep="\n")
