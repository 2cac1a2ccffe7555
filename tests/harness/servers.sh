# shellcheck shell=bash
# For test scripts that start servers.

until_true() { # until_true COMMAND...: at most 15 s
    local end=$((SECONDS + 15))
    until "$@" >/dev/null 2>&1; do
        [ $SECONDS -lt $end ] || { echo "not within 15 s: $*" && return 1; }
        sleep 0.1
    done
}

free_ports() { # free_ports COUNT: of 127.0.0.1, on one line
    python3 -c 'import socket, sys
held = [socket.create_server(("127.0.0.1", 0)) for _ in range(int(sys.argv[1]))]
print(*(one.getsockname()[1] for one in held))' "$1"
}
