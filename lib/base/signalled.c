/* signalled.c - see signalled.h. */
#include "base/signalled.h"

bool (*_Atomic evb_signalled_test)(void); /* bus/sigterm.c sets it with its handler */
