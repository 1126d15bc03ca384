"""Helper for DatagramSocket: sends each hex line on stdin as a datagram, and prints received datagrams as JSON."""
import json
import socket
import sys
import threading
from urllib.parse import unquote_to_bytes

name, to = (
    text if text.startswith(b"/") else b"\0" + text for text in map(unquote_to_bytes, sys.argv[1:3])
)
endpoint = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
endpoint.bind(name)


def print_line(text: str) -> None:
    sys.stdout.write(text + "\n")
    sys.stdout.flush()


def receive() -> None:
    while True:
        data, sender = endpoint.recvfrom(65536)
        path = sender.replace(b"\0", b"").decode() if isinstance(sender, bytes) else ""
        print_line(json.dumps({"from": path, "hex": data.hex()}))


print_line("bound")
threading.Thread(target=receive, daemon=True).start()
for line in sys.stdin:
    try:
        endpoint.sendto(bytes.fromhex(line), to)
        print_line("sent ok")
    except OSError as error:
        print_line("sent %s" % error)
