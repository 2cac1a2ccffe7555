/*
 * lua_stdio.c - the standard streams for the static Lua in the module. Distributions compile that
 * archive for executables, so it cannot reach libc's variables; testing.mk renames its references.
 */
#include <stdio.h>

FILE *evb_lua_stdin, *evb_lua_stdout, *evb_lua_stderr;

__attribute__((constructor)) static void copy_streams(void)
{
    evb_lua_stdin = stdin;
    evb_lua_stdout = stdout;
    evb_lua_stderr = stderr;
}
