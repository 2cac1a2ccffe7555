rockspec_format = "3.0"
package = "evbus"
version = "0.2.0-1"
source = { url = "." }
description = {
    summary = "An event bus for this process and, through Redis, for others",
    license = "MIT",
}
dependencies = { "lua == 5.1" }
build = { type = "builtin", modules = { evbus = "evbus.lua" } }
