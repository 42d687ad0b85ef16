# SPDX-License-Identifier: LGPL-2.1-or-later
"""Serializes frozen dataclasses as MessagePack arrays, and validates each field against its type hint.

This module defines the layout of values, independently of their meaning. It compiles the type hints into
encoding and decoding closures once, so that the log and the streams need no reflection for each message.

Layout. A message is the array ``[tag, field...]`` in declaration order. A field whose static type is exactly
one dataclass is the array ``[field...]``. If several dataclasses are possible (a union, or a base class with
registered subclasses), it is ``[tag, field...]``. An enum is encoded as its value. So widening a field from
one dataclass to a union changes its bytes: declare such a field as a union from the start.

Versions. A new field must come last and have a default, and fields must never be reordered. The decoder
gives a missing trailing field its default and ignores an unknown trailing field, so that consecutive
versions can decode each other's messages. A *strict* codec refuses an unknown field instead, for values that
all readers must understand alike. A new field of such a value has SINCE in its metadata, and is not written
while it has its default, so that older versions can read every value that does not use the field.

The nesting depth is bounded, because the codec rejects a type that contains itself.
"""

import dataclasses
import types as python_types
from collections.abc import Callable, Iterable, Mapping
from enum import Enum
from functools import cache
from itertools import takewhile
from operator import attrgetter
from typing import Final, NewType, NoReturn, Union, get_args, get_origin, get_type_hints

import msgpack

BYTES_MAX: Final = 16 << 20
"""The default size limit of an encoded message: far above any batch of entries, and harmless to a node."""

ITEMS_MAX: Final = 1 << 16
"""The default limit on the items of an array. The unpacker allocates every slot that a header declares."""

SINCE: Final = "level"
"""The key in a field's metadata for the feature level that introduced the field, if that is above 1."""

_SHORT_BYTES_MAX: Final = 512
"""Up to this size, the lengths that nested headers can claim add up to less than a megabyte."""
_TAG_MAX: Final = (1 << 16) - 1
_PRIMITIVES: Final = (bool, int, str, bytes)

_Convert = Callable[[object], object]


class MalformedError(ValueError):
    """The bytes are not a valid encoding of a known message. The text locates the error."""


class TooLargeError(ValueError):
    """The value has an encoding, but it exceeds the codec's limits."""


@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class _Shape:
    """The encoders and decoders of one static type."""

    encode: Mapping[type, _Convert]
    """The encoders, by the exact type of the value."""
    decode: Mapping[type, _Convert]
    """The decoders, by the type that the MessagePack unpacker returns."""


class Codec:
    """Encodes and decodes a fixed set of message types."""

    def __init__(
        self,
        types: Mapping[int, type],
        *,
        max_bytes: int = BYTES_MAX,
        max_items: int = ITEMS_MAX,
        is_strict: bool = False,
    ) -> None:
        """Compile a codec. ``types`` maps each tag (0 to 65535) to a frozen dataclass.

        Raises TypeError if a tag is invalid or a type cannot be encoded.
        """
        self._max_bytes = max_bytes
        self._max_items = max_items
        shape = _Compiler(types, max_items, is_strict=is_strict).tagged(types.values(), "message")
        self._encoders = shape.encode
        self._decode_tagged = shape.decode[list]
        # The packer is reused, because a new packer allocates a buffer of a megabyte.
        self._pack: Callable[[object], bytes] = msgpack.Packer(use_bin_type=True, autoreset=True).pack

    def encode(self, value: object) -> bytes:
        """Encode an instance of a registered dataclass.

        Raises TypeError if the class is not registered or a field does not match its type hint, and
        TooLargeError if the value exceeds a limit. So every encoded value can be decoded again.
        """
        encoder = self._encoders.get(type(value))
        if encoder is None:
            raise TypeError(f"{type(value).__name__} is not registered")
        try:
            data = self._pack(encoder(value))
        except OverflowError:
            raise TooLargeError(f"a number in {type(value).__name__} needs more than 64 bits") from None
        except UnicodeEncodeError as error:  # a lone surrogate, from a file name that is not UTF-8
            raise TypeError(f"{type(value).__name__}: {error}") from None
        if len(data) > self._max_bytes:
            name = type(value).__name__
            raise TooLargeError(f"{name} takes {len(data)} bytes, the limit is {self._max_bytes}")
        return data

    def decode(self, data: bytes) -> object:
        """Decode a value. Any invalid input raises MalformedError, and never another exception."""
        if len(data) > self._max_bytes:
            raise MalformedError(f"{len(data)} bytes, the limit is {self._max_bytes}")
        require_complete(data)
        try:
            tree = msgpack.unpackb(
                data, raw=False, max_array_len=min(len(data), self._max_items), max_map_len=0, max_ext_len=0
            )
        except (ValueError, msgpack.UnpackException) as error:
            raise MalformedError(f"not MessagePack: {error}") from None
        if type(tree) is not list:
            raise MalformedError(f"expected an array, found {type(tree).__name__}")
        return self._decode_tagged(tree)


def is_intact(data: bytes) -> bool:
    """Return whether data consists of whole arrays, and the first begins with a tag or a format number.

    For a file without a checksum, that tells an unknown version from damage.
    """
    reader = msgpack.Unpacker(max_buffer_size=max(len(data), 1))
    reader.feed(data)
    try:
        count, first = reader.read_array_header() - 1, reader.unpack()
        while True:
            for _ in range(count):
                reader.skip()
            if reader.tell() == len(data):
                return count >= 0 and type(first) is int
            count = reader.read_array_header()
    except (ValueError, TypeError, msgpack.UnpackException):
        return False


def require_complete(data: bytes) -> None:
    """Raise MalformedError unless the data is short, or consists of whole MessagePack values.

    The unpacker allocates the slots that a header declares, and its limits apply to each header alone. In
    whole values every slot is backed by at least one byte, so all of them are bounded by the input's size.
    """
    if len(data) <= _SHORT_BYTES_MAX:
        return
    reader = msgpack.Unpacker(max_buffer_size=len(data))
    reader.feed(data)
    end = 0
    try:
        while end < len(data):
            reader.skip()
            end = reader.tell()
    except (ValueError, msgpack.UnpackException):
        raise MalformedError(f"not MessagePack: the value at byte {end} is invalid or incomplete") from None


def values_getter(cls: type, names: Iterable[str]) -> Callable[[object], tuple[object, ...]]:
    """Return a function that lists these fields of a dataclass, less trailing SINCE fields with defaults."""
    by_name = {field.name: field for field in dataclasses.fields(cls)}
    fields = [by_name[name] for name in names]
    get_all: Callable[[object], tuple[object, ...]] = (
        attrgetter(*(field.name for field in fields))
        if len(fields) > 1  # attrgetter() does not return a tuple for one name, and fails without a name
        else lambda value: tuple([getattr(value, field.name) for field in fields])
    )
    defaults = [
        field.default if field.default_factory is dataclasses.MISSING else field.default_factory()
        for field in takewhile(lambda field: SINCE in field.metadata, reversed(fields))
    ]

    def get_used(value: object) -> tuple[object, ...]:
        values = get_all(value)
        for default in defaults:
            if values[-1] != default:
                break
            values = values[:-1]
        return values

    return get_used if defaults else get_all


class _Compiler:
    """Compiles type hints into shapes. It exists only while a codec is being built."""

    def __init__(self, types: Mapping[int, type], max_items: int, *, is_strict: bool) -> None:
        self._is_strict = is_strict
        self._tags: dict[type, int] = {}
        for tag, cls in types.items():
            if not 0 <= tag <= _TAG_MAX or cls in self._tags:
                raise TypeError(f"tag {tag} of {cls.__name__}: out of range, or its type has two tags")
            self._tags[cls] = tag
        self._max_items = max_items
        self._fields: dict[type, tuple[_Convert, _Convert]] = {}
        self._open: list[type] = []

    def tagged(self, classes: Iterable[type], where: str) -> _Shape:
        """Return the shape ``[tag, field...]`` of one of ``classes``."""
        encode: dict[type, _Convert] = {}
        decode: dict[int, _Convert] = {}
        for cls in classes:
            if cls not in self._tags:
                raise TypeError(f"{where}: {cls.__name__} needs a tag, because other types are possible too")
            write, decode[self._tags[cls]] = self._dataclass(cls)
            encode[cls] = _tagging(self._tags[cls], write)
        return _Shape(encode=encode, decode={list: _tag_reader(decode)})

    def shape(self, hint: object, where: str) -> _Shape:
        """Return the shape of a static type."""
        while isinstance(hint, NewType):
            hint = hint.__supertype__
        origin = get_origin(hint)
        if origin is Union or origin is python_types.UnionType:
            return self._union(get_args(hint), where)
        if origin is tuple:
            return self._tuple(get_args(hint), where)
        if not isinstance(hint, type) or origin is not None:
            raise TypeError(f"{where}: {hint} cannot be encoded")
        return self._simple(hint, where)

    def _simple(self, cls: type, where: str) -> _Shape:
        if cls is python_types.NoneType:
            return _Shape(encode={cls: _identity}, decode={cls: _identity})
        if cls in _PRIMITIVES:
            return _Shape(encode={cls: _identity}, decode={cls: _identity})
        if issubclass(cls, Enum):
            return _enum(cls, where)
        candidates = [known for known in self._tags if cls in known.__mro__]
        if len(candidates) > 1 or (candidates and candidates[0] is not cls):
            return self.tagged(candidates, where)
        if not dataclasses.is_dataclass(cls):
            raise TypeError(f"{where}: {cls.__name__} cannot be encoded and has no registered subclass")
        write, read = self._dataclass(cls)
        return _Shape(encode={cls: write}, decode={list: read})

    def _union(self, members: Iterable[object], where: str) -> _Shape:
        encode: dict[type, _Convert] = {}
        decode: dict[type, _Convert] = {}
        classes: dict[type, None] = {}
        for member in members:
            if isinstance(member, type) and dataclasses.is_dataclass(member):
                classes[member] = None
        shapes = [self.shape(member, where) for member in members if member not in classes]
        if len(classes) == 1:
            shapes.append(self.shape(next(iter(classes)), where))
        elif classes:
            shapes.append(self.tagged(classes, where))
        for shape in shapes:
            if decode.keys() & shape.decode.keys():
                raise TypeError(f"{where}: members of the union have the same MessagePack type")
            encode.update(shape.encode)
            decode.update(shape.decode)
        return _Shape(encode=encode, decode=decode)

    def _tuple(self, items: tuple[object, ...], where: str) -> _Shape:
        if len(items) == 2 and items[1] is Ellipsis:
            item = self.shape(items[0], where)
            write, read = _sequence(_by_type(item.encode), _by_type(item.decode), self._max_items)
        else:
            shapes = [self.shape(item, where) for item in items]
            write, read = _record([_by_type(s.encode) for s in shapes], [_by_type(s.decode) for s in shapes])
        return _Shape(encode={tuple: write}, decode={list: read})

    def _dataclass(self, cls: type) -> tuple[_Convert, _Convert]:
        if cls in self._open:
            raise TypeError(f"{cls.__name__} contains itself")
        if cls not in self._fields:
            if not dataclasses.is_dataclass(cls) or not cls.__dataclass_params__.frozen:  # type: ignore[attr-defined]
                raise TypeError(f"{cls.__name__} is not a frozen dataclass")
            self._open.append(cls)
            hints, fields = get_type_hints(cls), dataclasses.fields(cls)
            if not all(field.init for field in fields):
                raise TypeError(f"{cls.__name__} has a field that its constructor does not take")
            shapes = [self.shape(hints[field.name], f"{cls.__name__}.{field.name}") for field in fields]
            read = _reader(cls, fields, shapes, is_strict=self._is_strict)
            self._fields[cls] = _writer(cls, fields, shapes), read
            self._open.pop()
        return self._fields[cls]


def _identity(value: object) -> object:
    return value


def _refuse(value: object, expected: Mapping[type, _Convert]) -> NoReturn:
    names = " or ".join(cls.__name__ for cls in expected)
    raise MalformedError(f"expected {names}, found {type(value).__name__}")


def _by_type(converters: Mapping[type, _Convert]) -> _Convert:
    """Return a converter that dispatches on the exact type of a value, so that a bool is not an int."""
    if len(converters) == 1:
        only, single = next(iter(converters.items()))
        if single is _identity:
            return _pass_through(only)

        def convert_one(value: object) -> object:
            return single(value) if type(value) is only else _widened(value, converters)

        return convert_one

    def convert(value: object) -> object:
        converter = converters.get(type(value))
        return _widened(value, converters) if converter is None else converter(value)

    return convert


@cache  # thousands of fields have one of five types
def _pass_through(only: type) -> _Convert:
    converters = {only: _identity}

    def pass_through(value: object) -> object:
        if type(value) is not only:
            return _widened(value, converters)
        return value

    return pass_through


def _widened(value: object, converters: Mapping[type, _Convert]) -> object:
    """Accept an IntEnum for an int and a StrEnum for a str: the decoded value compares equal."""
    for base in (int, str):
        if base in converters and isinstance(value, base) and isinstance(value, Enum):
            return base(value.value)
    _refuse(value, converters)


def _enum(cls: type[Enum], where: str) -> _Shape:
    kinds = {type(member.value) for member in cls}
    if len(kinds) != 1 or not kinds <= {int, str}:
        raise TypeError(f"{where}: values of {cls.__name__} are not all int or all str")
    values = {member: member.value for member in cls}
    members: dict[object, object] = {member.value: member for member in cls}

    def read(value: object) -> object:
        member = members.get(value)
        if member is None:
            raise MalformedError(f"{value!r:.40} is not a valid {cls.__name__}")
        return member

    def write(value: object) -> object:
        assert isinstance(value, cls)
        return values[value]

    return _Shape(encode={cls: write}, decode={kinds.pop(): read})


def _sequence(write_item: _Convert, read_item: _Convert, items_max: int) -> tuple[_Convert, _Convert]:
    def write(value: object) -> object:
        assert isinstance(value, tuple)
        if len(value) > items_max:
            raise TooLargeError(f"{len(value)} items, the limit is {items_max}")
        return [write_item(item) for item in value] if value else []

    def read(value: object) -> object:
        assert isinstance(value, list)
        return tuple([read_item(item) for item in value]) if value else ()

    return write, read


def _record(writers: list[_Convert], readers: list[_Convert]) -> tuple[_Convert, _Convert]:
    def write(value: object) -> object:
        assert isinstance(value, tuple)
        if len(value) != len(writers):
            raise MalformedError(f"expected {len(writers)} items, found {len(value)}")
        return [convert(item) for convert, item in zip(writers, value, strict=True)]

    def read(value: object) -> object:
        assert isinstance(value, list)
        if len(value) != len(readers):
            raise MalformedError(f"expected {len(readers)} items, found {len(value)}")
        return tuple([convert(item) for convert, item in zip(readers, value, strict=True)])

    return write, read


def _plain_types(converters: Iterable[Mapping[type, _Convert]]) -> tuple[type, ...] | None:
    """Return the fields' types if every field has a single type and needs no conversion, else None."""
    rows = [tuple(one.items()) for one in converters]
    is_plain = all(len(row) == 1 and row[0][1] is _identity for row in rows)
    return tuple(row[0][0] for row in rows) if is_plain else None


def _writer(cls: type, fields: tuple[dataclasses.Field[object], ...], shapes: list[_Shape]) -> _Convert:
    get = values_getter(cls, [field.name for field in fields])
    converters = [_by_type(shape.encode) for shape in shapes]
    plain = _plain_types(shape.encode for shape in shapes)

    def write(value: object) -> object:
        values = get(value)
        if tuple(map(type, values)) == plain:
            return list(values)
        try:
            return [convert(item) for convert, item in zip(converters, values, strict=False)]
        except MalformedError as error:
            raise TypeError(f"{cls.__name__}: {error}") from None

    return write


def _reader(
    cls: type, fields: tuple[dataclasses.Field[object], ...], shapes: list[_Shape], *, is_strict: bool
) -> _Convert:
    plan = [(field.name, _by_type(shape.decode)) for field, shape in zip(fields, shapes, strict=True)]
    names, plain = [name for name, _ in plan], _plain_types(shape.decode for shape in shapes)
    missing = dataclasses.MISSING
    required = max(
        (
            position
            for position, field in enumerate(fields, 1)
            if field.default is missing and field.default_factory is missing
        ),
        default=0,
    )

    def read(value: object) -> object:
        assert isinstance(value, list)
        if len(value) < required:
            raise MalformedError(f"{cls.__name__}: {len(value)} of {required} fields")
        if is_strict and len(value) > len(plan):
            raise MalformedError(f"{cls.__name__}: unknown field {len(plan) + 1}")
        try:
            if tuple(map(type, value)) == plain:
                return cls(**dict(zip(names, value, strict=True)))
            # zip() stops at the shorter list: unknown fields are ignored, and missing fields get defaults.
            return cls(**{name: convert(item) for (name, convert), item in zip(plan, value)})  # noqa: B905
        except ValueError as error:  # a MalformedError, or a value that __post_init__ rejects
            raise MalformedError(f"{cls.__name__}: {error}") from None

    return read


def _tagging(tag: int, write: _Convert) -> _Convert:
    def write_tagged(value: object) -> object:
        fields = write(value)
        assert isinstance(fields, list)
        return [tag, *fields]

    return write_tagged


def _tag_reader(readers: Mapping[int, _Convert]) -> _Convert:
    def read_tagged(value: object) -> object:
        assert isinstance(value, list)
        if not value or type(value[0]) is not int:
            raise MalformedError("expected a tag")
        reader = readers.get(value[0])
        if reader is None:
            raise MalformedError(f"unknown tag {value[0]}")
        return reader(value[1:])

    return read_tagged
