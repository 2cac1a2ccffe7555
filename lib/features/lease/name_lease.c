/* name_lease.c - reads the reply of lead.lua. Pure. */
#include "features/lease/name_lease.h"

enum { HOLDER = 1, HOLDER_TOKEN, LEFT_MS };
enum { OUTCOME, TOKEN, AGO_MS, POLICY, SKIP, HEAD }; /* items before the checkpoints */

bool evb_lease_read(const struct evb_reply *reply, size_t place_count,
                    struct evb_lease_answer *answer)
{
    *answer = (struct evb_lease_answer){.holder = ""};
    if (evb_reply_fits(reply, "[:$::]") && reply->item[OUTCOME]->integer == EVB_LEASE_OTHERS) {
        answer->outcome = EVB_LEASE_OTHERS;
        answer->holder = reply->item[HOLDER]->text;
        answer->fence = reply->item[HOLDER_TOKEN]->integer;
        answer->left_ms = reply->item[LEFT_MS]->integer;
        return answer->left_ms >= 0;
    }
    struct evb_reply texts = *reply; /* without the count of crashes */
    if (texts.count > HEAD && evb_reply_fits(reply->item[texts.count - 1], ":"))
        answer->crashes = reply->item[--texts.count]->integer;
    if (!evb_reply_fits(&texts, "[:::$$*$]"))
        return false;
    if (texts.count == HEAD + 2 * place_count)
        answer->polls = reply->item + HEAD + place_count;
    else if (texts.count != HEAD + place_count)
        return false;
    int64_t outcome = reply->item[OUTCOME]->integer;
    if (reply->item[POLICY]->length > 0)
        answer->policy = reply->item[POLICY]->text;
    if (reply->item[SKIP]->length > 0)
        answer->skip = reply->item[SKIP]->text;
    answer->outcome = outcome == EVB_LEASE_GAINED ? EVB_LEASE_GAINED : EVB_LEASE_GOES_ON;
    answer->fence = reply->item[TOKEN]->integer;
    answer->ago_ms = reply->item[AGO_MS]->integer;
    answer->places = reply->item + HEAD;
    return (outcome == EVB_LEASE_GAINED || outcome == EVB_LEASE_GOES_ON) && answer->fence > 0;
}
