"""Renumbers the metadata and the changelogs in this directory, so that one file has version 4994.

usage: renumber.py METADATA_FILE
"""

import sys
from pathlib import Path

VERSION = slice(8, 16)


def read_version(path: Path) -> int:
    return int.from_bytes(path.read_bytes()[VERSION], "big")


shift = 4994 - read_version(Path(sys.argv[1]))
assert shift > 0

for path in Path().glob("metadata*"):
    content = bytearray(path.read_bytes())
    content[VERSION] = (read_version(path) + shift).to_bytes(8, "big")
    path.write_bytes(content)

for path in Path().glob("changelog*"):
    changes = [line.split(b":", 1) for line in path.read_bytes().splitlines(keepends=True)]
    path.write_bytes(b"".join(b"%d:%s" % (int(number) + shift, rest) for number, rest in changes))
