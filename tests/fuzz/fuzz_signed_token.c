/* fuzz_signed_token.c - any text as a token, and as the header or claims of a correctly signed one.
 * No token gets more than its key allows, and none survives the change of a character. */
#include "../../examples/tools/gateway/core/signed_token.h"
#include "fixtures/jwt.h"
#include "fuzz/fuzz.h"

enum { TIME_MS = 1000000 };

static const struct access key = {
    .scopes = SCOPE_SIGN | SCOPE_READ, .token = JWT_KEY, .patterns = "user.*\0task_updates\0"};
static const struct signing_key keys = {.access = &key};

static bool is_accepted(const char *token)
{
    struct access access = {0};
    if (signed_token_check(token, &keys, TIME_MS, &access)) {
        REQUIRE(!access.scopes && !access.strings);
        return false;
    }

    REQUIRE(access.scopes == SCOPE_READ && access.expires_ms > TIME_MS);
    REQUIRE(strcmp(access.token, token) == 0 && access.patterns);
    for (const char *at = access.patterns; *at; at += strlen(at) + 1)
        REQUIRE(strcmp(at, "task_updates") == 0 ||
                (strncmp(at, "user.", 5) == 0 && !strpbrk(at + 5, ".>")));
    REQUIRE(!access_names_task(&access, ""));
    access_fini(&access);
    return true;
}

/* The signature, which is as good as random, selects the change. */
static void check_signed(char *token)
{
    if (!is_accepted(token))
        return;

    const unsigned char *dice = (unsigned char *)strrchr(token, '.') + 1;
    size_t at = (dice[0] * 128U + dice[1]) % strlen(token);
    token[at] = (char)(token[at] ^ (1 << dice[2] % 7));
    REQUIRE(!is_accepted(token));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char *text = fuzz_string(data, size);
    is_accepted(text); /* libFuzzer can learn a valid token from the comparisons that it traces */
    check_signed(jwt_sign(text, JWT_KEY));
    check_signed(jwt_sign_with_header(text, "{\"exp\":2000,\"types\":[]}", JWT_KEY));
    REQUIRE(!is_accepted(jwt_sign(text, JWT_OTHER_KEY)));
    free(text);
    return 0;
}
