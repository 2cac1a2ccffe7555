/* store.c - store.lua and the functions that it needs from C. One thread at a time. */
#include "testing/store.h"
#include "base/sha1.h"
#include <lauxlib.h>
#include <lua.h>
#include <lualib.h>
#include <stdlib.h>

static const char store_lua[] = {
#embed "store.lua"
    , 0};
static const char streams_lua[] = {
#embed "streams.lua"
    , 0};
static const char list_lua[] = {
#embed "list.lua"
    , 0};

enum {
    ANSWER = 1,
    GONE,
    RESULTS
}; /* Lua stack indices: two functions, then the results of the last call */

struct evb_store {
    lua_State *lua;
    struct evb_store_hooks hooks;
};

static struct evb_store *store_of(lua_State *lua)
{
    return lua_touserdata(lua, lua_upvalueindex(1));
}

static int now_us(lua_State *lua)
{
    struct evb_store *store = store_of(lua);
    lua_pushnumber(lua, (lua_Number)store->hooks.now_us(store->hooks.user));
    return 1;
}

static int send_bytes(lua_State *lua)
{
    struct evb_store *store = store_of(lua);
    size_t length;
    const char *bytes = luaL_checklstring(lua, 2, &length);
    store->hooks.send((unsigned)luaL_checknumber(lua, 1), bytes, length, store->hooks.user);
    return 0;
}

static int sha1(lua_State *lua)
{
    size_t length;
    const char *text = luaL_checklstring(lua, 1, &length);
    struct evb_sha1 sum;
    char hex[EVB_SHA1_TEXT];
    evb_sha1_init(&sum);
    evb_sha1_add(&sum, text, length);
    evb_sha1_end(&sum, hex);
    lua_pushstring(lua, hex);
    return 1;
}

/* Those that scripts have in Redis. */
static void open_libraries(lua_State *lua)
{
    static const lua_CFunction libraries[] = {luaopen_base, luaopen_table, luaopen_string,
                                              luaopen_math};
    for (size_t i = 0; i < sizeof libraries / sizeof libraries[0]; i++) {
        lua_pushcfunction(lua, libraries[i]);
        lua_call(lua, 0, 0);
    }
}

static int load(lua_State *lua)
{
    static const lua_CFunction functions[] = {now_us, send_bytes, sha1};
    enum { COUNT = sizeof functions / sizeof functions[0] };
    struct evb_store *store = lua_touserdata(lua, 1);
    open_libraries(lua);
    if (luaL_loadstring(lua, store_lua) != 0)
        return lua_error(lua);
    for (int i = 0; i < COUNT; i++) {
        lua_pushlightuserdata(lua, store);
        lua_pushcclosure(lua, functions[i], 1);
    }
    if (luaL_loadstring(lua, streams_lua) != 0 || luaL_loadstring(lua, list_lua) != 0)
        return lua_error(lua);
    lua_call(lua, COUNT + 2, 2);
    return 2;
}

struct evb_store *evb_store_new(const struct evb_store_hooks *hooks)
{
    struct evb_store *store = calloc(1, sizeof *store);
    if (!store)
        return NULL;
    store->hooks = *hooks;
    store->lua = luaL_newstate();
    if (store->lua) {
        lua_pushcfunction(store->lua, load);
        lua_pushlightuserdata(store->lua, store);
        if (lua_pcall(store->lua, 1, 2, 0) == 0)
            return store;
    }
    evb_store_free(store);
    return NULL;
}

void evb_store_free(struct evb_store *store)
{
    if (store && store->lua)
        lua_close(store->lua);
    free(store);
}

struct request {
    unsigned client;
    const char *const *words;
    const size_t *lengths;
    size_t count;
};

/* Runs in a protected call, because Lua allocations may fail. */
static int ask(lua_State *lua)
{
    const struct request *request = lua_touserdata(lua, 2);
    lua_pushvalue(lua, 1);
    lua_pushnumber(lua, request->client);
    lua_createtable(lua, (int)request->count, 0);
    for (size_t i = 0; i < request->count; i++) {
        lua_pushlstring(lua, request->words[i], request->lengths[i]);
        lua_rawseti(lua, -2, (int)i + 1);
    }
    lua_call(lua, 2, 3);
    return 3;
}

bool evb_store_ask(struct evb_store *store, unsigned client, const char *const *words,
                   const size_t *lengths, size_t count, struct evb_said *answer)
{
    struct request request = {client, words, lengths, count};
    lua_State *lua = store->lua;
    lua_settop(lua, GONE);
    lua_pushcfunction(lua, ask);
    lua_pushvalue(lua, ANSWER);
    lua_pushlightuserdata(lua, &request);
    if (lua_pcall(lua, 2, 3, 0) != 0)
        return false;
    answer->bytes = lua_tolstring(lua, RESULTS, &answer->length);
    answer->wait_ms = (int64_t)lua_tonumber(lua, RESULTS + 1);
    answer->stored = lua_toboolean(lua, RESULTS + 2);
    return true;
}

void evb_store_gone(struct evb_store *store, unsigned client)
{
    lua_settop(store->lua, GONE);
    lua_pushvalue(store->lua, GONE);
    lua_pushnumber(store->lua, client);
    lua_pcall(store->lua, 1, 0, 0);
}

lua_State *evb_store_interpreter(struct evb_store *store)
{
    return store->lua;
}
