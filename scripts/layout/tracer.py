"""A ptrace tracer that records which functions a program calls. For x86-64 only.

    tracer.py OUTPUT PROGRAM [ARGUMENT...]

Each function starts with a breakpoint, which is removed when it is first hit, so the program soon
runs at full speed. OUTPUT gets one address per line.
"""

import ctypes
import os
import signal
import sys
from typing import TextIO

from symbols import functions

TRACEME, PEEKUSER, POKEUSER, CONT, DETACH, SETOPTIONS = 0, 3, 6, 7, 17, 0x4200
# Follow fork, vfork, clone and exec, and kill the program if the tracer exits.
OPTIONS = 0x2 | 0x4 | 0x8 | 0x10 | 0x100000
EVENT_EXEC = 4
WAIT_ALL = 0x40000000
# Offset of the instruction pointer among the registers.
RIP = 16 * 8
BREAKPOINT = 0xCC

ptrace = ctypes.CDLL(None).ptrace
ptrace.argtypes = [ctypes.c_long] * 4
ptrace.restype = ctypes.c_long


def write_memory(thread: int, address: int, content: bytes) -> None:
    with open(f"/proc/{thread}/mem", "r+b", buffering=0) as memory:
        os.pwrite(memory.fileno(), content, address)


def start(command: list[str]) -> tuple[int, int]:
    """Starts the command, stopped before its first instruction. Returns its PID and load address."""
    pid = os.fork()
    if pid == 0:
        ptrace(TRACEME, 0, 0, 0)
        os.execv(command[0], command)
    os.waitpid(pid, 0)
    ptrace(SETOPTIONS, pid, 0, OPTIONS)
    with open(f"/proc/{pid}/maps") as maps:
        return pid, int(maps.read().split("-")[0], 16)


def trace(command: list[str], output: TextIO) -> None:
    starts = [function.address for function in functions(command[0])]
    pid, base = start(command)
    low = base + starts[0]
    with open(f"/proc/{pid}/mem", "rb", buffering=0) as memory:
        code = os.pread(memory.fileno(), starts[-1] - starts[0] + 1, low)
    trapped = bytearray(code)
    for address in starts:
        trapped[address - starts[0]] = BREAKPOINT
    write_memory(pid, low, bytes(trapped))
    ptrace(CONT, pid, 0, 0)
    while True:
        thread, status = os.waitpid(-1, WAIT_ALL)
        if not os.WIFSTOPPED(status):
            if thread == pid:
                return
            continue
        stop, event = os.WSTOPSIG(status), status >> 16
        if event == EVENT_EXEC:
            ptrace(DETACH, thread, 0, 0)
            continue
        if stop == signal.SIGTRAP and not event:
            address = ptrace(PEEKUSER, thread, RIP, 0) - 1
            write_memory(thread, address, code[address - low : address - low + 1])
            ptrace(POKEUSER, thread, RIP, address)
            print(address - base, file=output)
        ptrace(CONT, thread, 0, 0 if stop in (signal.SIGTRAP, signal.SIGSTOP) else stop)


if __name__ == "__main__":
    with open(sys.argv[1], "a", buffering=1) as output:
        trace(sys.argv[2:], output)
