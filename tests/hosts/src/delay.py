"""Delays a test host's outgoing packets to some peers, for kernels without netem.

Usage: delay.py MILLISECONDS OWN_ADDRESS PEER_ADDRESS...

Routes lead the packets into a TUN device, and a raw socket sends them on through eth0. The
program returns once that is set up, and a child forwards packets until the host is powered off.
"""

import collections
import contextlib
import fcntl
import os
import select
import socket
import struct
import subprocess
import sys
import time

TUNSETIFF = 0x400454CA
IFF_TUN_WITHOUT_INFO = 0x1001
QUEUE_MAX = 20_000

delay, own, peers = float(sys.argv[1]) / 1000, sys.argv[2], sys.argv[3:]
tun = os.open("/dev/net/tun", os.O_RDWR)
fcntl.ioctl(tun, TUNSETIFF, struct.pack("16sH22x", b"delay0", IFF_TUN_WITHOUT_INFO))
subprocess.run(["ip", "link", "set", "delay0", "txqueuelen", "10000", "up"], check=True)
for peer in peers:
    subprocess.run(["ip", "route", "add", peer, "dev", "delay0", "src", own], check=True)
# The peers' packets arrive on eth0, although the route to them is delay0.
for device in ("all", "eth0"):
    with open(f"/proc/sys/net/ipv4/conf/{device}/rp_filter", "w") as setting:
        setting.write("0")
output = socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_RAW)
output.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b"eth0")
output.setblocking(False)

if os.fork():
    os._exit(0)
os.setsid()
os.closerange(0, 3)
os.nice(-10)
queue: collections.deque[tuple[float, bytes]] = collections.deque()
while True:
    wait = max(0, queue[0][0] - time.monotonic()) if queue else None
    if select.select([tun], [], [], wait)[0]:
        packet = os.read(tun, 2048)
        if packet[0] >> 4 == 4 and len(queue) < QUEUE_MAX:
            queue.append((time.monotonic() + delay, packet))
    while queue and queue[0][0] <= time.monotonic():
        packet = queue.popleft()[1]
        # A link that is down loses the packet.
        with contextlib.suppress(OSError):
            output.sendto(packet, (socket.inet_ntoa(packet[16:20]), 0))
