"""Answers DNS queries for the IPv4 address of any name in the domain `example`.

usage: name_server.py LISTEN_ADDRESS ANSWER
"""

import socket
import struct
import sys

TYPE_A = b"\x00\x01"


def build_reply(query: bytes, address: str) -> bytes:
    question = query[12 : query.index(b"\0", 12) + 5]
    is_known = question[-4:-2] == TYPE_A and b"example" in question
    header = query[:2] + struct.pack("!5H", 0x8180, 1, int(is_known), 0, 0)
    answer = struct.pack("!3HIH", 0xC00C, 1, 1, 3600, 4) + socket.inet_aton(address)
    return header + question + (answer if is_known else b"")


server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
server.bind((sys.argv[1], 53))
while True:
    received, client = server.recvfrom(512)
    server.sendto(build_reply(received, sys.argv[2]), client)
