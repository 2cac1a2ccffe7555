package evbus

/*
#include <evbus.h>

void evbusLog(int level, char *line, void *user);
static int log_to_go(void) { return evbus_set_log(NULL, -1, (evbus_log_fn)evbusLog, NULL); }
*/
import "C"

import (
	"fmt"
	"log"
	"unsafe"
)

// Log gets the warnings of the library, of the setting log.level, and errors of handlers. Set it before the
// first Open. Others than the standard library's loggers have an adapter: zap.NewStdLog(logger).
var Log = log.Default()

// LogLine passes each line to Log. Replace it before the first Open to use a logger with levels. It may be
// called from any goroutine, and must not block.
var LogLine = func(_ LogLevel, line string) { Log.Print(line) }

// LogLevel is the severity of a log line.
type LogLevel int

const (
	LogError   LogLevel = C.EVBUS_LOG_ERROR
	LogWarning LogLevel = C.EVBUS_LOG_WARNING
	LogInfo    LogLevel = C.EVBUS_LOG_INFO
	LogDebug   LogLevel = C.EVBUS_LOG_DEBUG
)

func init() { C.log_to_go() }

//export evbusLog
func evbusLog(level C.int, line *C.char, user unsafe.Pointer) {
	LogLine(LogLevel(level), goNames.Replace(C.GoString(line)))
}

func logf(level LogLevel, format string, values ...any) {
	LogLine(level, fmt.Sprintf(format, values...))
}
