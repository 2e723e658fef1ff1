"""Simulates a carrier loss on a lab machine. The argument is its length in seconds.

The network driver of User-Mode Linux has no carrier detection, so this sets the interface's
operational state to dormant. The kernel then clears IFF_RUNNING and announces NO-CARRIER over
netlink, as for a pulled cable. A queueing discipline drops the outgoing packets meanwhile.

It uses netlink directly, because starting `ip` on a busy machine takes longer than the fault.
"""

import os
import socket
import struct
import sys
import time

RTM_GETLINK, RTM_SETLINK, RTM_NEWQDISC, RTM_DELQDISC = 18, 19, 36, 37
NLM_F_REQUEST, NLM_F_ACK, NLM_F_CREATE = 0x1, 0x4, 0x400
IFLA_OPERSTATE = 16
IF_OPER_DORMANT, IF_OPER_UP = 5, 6
IFF_RUNNING = 0x40
TCA_KIND = 1
TC_H_ROOT = 0xFFFFFFFF
HEADER = struct.Struct("IHHII")
LINK_MESSAGE = struct.Struct("BHiII")

INTERFACE = socket.if_nametoindex("vec0")
LINK = LINK_MESSAGE.pack(0, 0, INTERFACE, 0, 0)
ROOT_QDISC = struct.pack("BiIII", 0, INTERFACE, 0, TC_H_ROOT, 0)
NETLINK = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE)


def request(kind, body, flags=0):
    NETLINK.send(HEADER.pack(HEADER.size + len(body), kind, NLM_F_REQUEST | flags, 0, 0) + body)
    return NETLINK.recv(65536)[HEADER.size :]


def change(kind, body, flags=0):
    (error,) = struct.unpack_from("i", request(kind, body, NLM_F_ACK | flags))
    assert error == 0, os.strerror(-error)


def attribute(kind, value):
    return struct.pack("HH", 4 + len(value), kind) + value + bytes(-len(value) % 4)


def set_operational_state(state):
    change(RTM_SETLINK, LINK + attribute(IFLA_OPERSTATE, bytes([state])))

    _, _, _, flags, _ = LINK_MESSAGE.unpack_from(request(RTM_GETLINK, LINK))
    assert bool(flags & IFF_RUNNING) == (state == IF_OPER_UP), f"the flags are {flags:#x}"


os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(99))

begin = time.monotonic()
change(RTM_NEWQDISC, ROOT_QDISC + attribute(TCA_KIND, b"blackhole\0"), NLM_F_CREATE)
try:
    set_operational_state(IF_OPER_DORMANT)
    time.sleep(max(0, begin + float(sys.argv[1]) - time.monotonic()))
finally:
    change(RTM_DELQDISC, ROOT_QDISC)
    set_operational_state(IF_OPER_UP)

print(f"{time.monotonic() - begin:.3f}")
