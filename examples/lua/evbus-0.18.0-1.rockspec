rockspec_format = "3.0"
package = "evbus"
version = "0.18.0-1"
source = { url = "." }
description = {
    summary = "LuaJIT bindings for libevbus, an event bus with in-process and Redis delivery",
    license = "MIT",
}
dependencies = { "lua == 5.1" }
build = { type = "builtin", modules = { evbus = "evbus.lua" } }
