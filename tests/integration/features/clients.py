"""Sends HTTP requests to each target until stdin closes, then prints the request counts and failures as JSON.

Each target gets at least one request. Every request uses a new connection and is never retried. This is Python because
Deno cannot connect to abstract sockets, and because nsenter can run it in another network namespace.
"""
import json
import socket
import ssl
import sys
import threading

# Generous, so that a busy machine does not look like a failure of Envoy.
TIMEOUT_S = 30
INTERVAL_S = 0.03
stopped = threading.Event()
tls_context = ssl.create_default_context()
tls_context.check_hostname = False
tls_context.verify_mode = ssl.CERT_NONE


def fetch_status(target):
    if "port" in target:
        connection = socket.create_connection((target["address"], target["port"]), TIMEOUT_S)
    else:
        connection = socket.socket(socket.AF_UNIX)
        connection.settimeout(TIMEOUT_S)
        connection.connect(target["address"].replace("@", "\0", 1))
    if target.get("tls"):
        connection = tls_context.wrap_socket(connection)
    with connection:
        connection.sendall(b"GET %s HTTP/1.1\r\nhost: any\r\nconnection: close\r\n\r\n" % target.get("path", "/").encode())
        response = b""
        while piece := connection.recv(65536):
            response += piece
    return response.split(b" ", 2)[1].decode() if response else "no response"


def request_until_stopped(target, report):
    while True:
        report["requests"] += 1
        try:
            status = fetch_status(target)
        except OSError as error:
            status = str(error)
        if status != str(target.get("status", 200)):
            report["failures"].append(status)
        if stopped.wait(INTERVAL_S):
            return


reports = {}
threads = []
for target in json.loads(sys.argv[1]):
    reports[target["name"]] = {"requests": 0, "failures": []}
    threads.append(threading.Thread(target=request_until_stopped, args=(target, reports[target["name"]])))
for thread in threads:
    thread.start()
sys.stdin.read()
stopped.set()
for thread in threads:
    thread.join()
print(json.dumps(reports))
