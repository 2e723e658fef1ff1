#!/usr/bin/python3
"""A stand-in for UCARP, whose packet ring crashes the lab's kernel. It holds its election over UDP.

Like UCARP, it begins as the backup and runs the down script, becomes the master after three silent
intervals, and runs the down script when a master is terminated.
"""
import getopt, os, signal, socket, subprocess, sys, time

options = dict(getopt.getopt(sys.argv[1:], "i:s:v:p:a:k:u:d:zB")[0])
skew = int(options["-k"])
is_master = False


def become(master):
    global is_master
    is_master = master
    subprocess.call([options["-u" if master else "-d"], options["-i"], options["-a"]])


def terminate(*_):
    if is_master:
        become(False)
    sys.exit()


with open("/proc/self/comm", "w") as name:
    name.write("ucarp")
if os.fork():
    sys.exit()
os.setsid()
signal.signal(signal.SIGTERM, terminate)

channel = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
channel.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
channel.bind(("", 1112))
channel.setblocking(False)


def peer_skews():
    while True:
        try:
            advert, (sender, _) = channel.recvfrom(16)
        except BlockingIOError:
            return
        if sender != options["-s"]:
            yield int(advert)


become(False)
silent_intervals = 0
while True:
    if is_master:
        channel.sendto(str(skew).encode(), ("172.16.0.255", 1112))
    time.sleep(1)

    heard = list(peer_skews())
    silent_intervals = 0 if heard else silent_intervals + 1
    if is_master and any(other < skew for other in heard):
        become(False)
    elif not is_master and silent_intervals >= 3:
        become(True)
