// Service.java - a service that calls libevbus through java.lang.foreign (Java 22 or later).
//
//   export EVBUS_REDIS_URL=redis://127.0.0.1 EVBUS_BUS_NAME=invoices
//   java --enable-native-access=ALL-UNNAMED Service.java
//   evbus pub order.paid '{"id":7}' --correlation checkout-7     # in another terminal
//
// For each order.paid, a worker requests a price and publishes invoice.sent. There are no
// callbacks: the main thread reads events and log lines from one queue, and starts the handlers
// on a thread pool. SIGTERM lets the running jobs finish. See evbus_languages(7).

import static java.lang.foreign.ValueLayout.ADDRESS;
import static java.lang.foreign.ValueLayout.JAVA_INT;
import static java.lang.foreign.ValueLayout.JAVA_LONG;

import java.lang.foreign.Arena;
import java.lang.foreign.FunctionDescriptor;
import java.lang.foreign.Linker;
import java.lang.foreign.MemoryLayout;
import java.lang.foreign.MemorySegment;
import java.lang.foreign.SymbolLookup;
import java.lang.invoke.MethodHandle;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;

public final class Service {
    private interface Handler {
        void handle(MemorySegment event) throws Exception;
    }

    private record Subscription(MemorySegment handle, Handler handler) {}

    // A subscription's tag is its index in the list, so these are negative.
    private static final long LOG_TAG = -1;
    private static final long CLOSED_TAG = -2;

    private final List<Subscription> subscriptions = new ArrayList<>();
    // Platform threads, because evbus_request() would block the carrier of a virtual thread.
    // The subscriptions' concurrency limits their number.
    private final ExecutorService pool = Executors.newCachedThreadPool();
    private final MemorySegment bus = C.OPEN_ENV.pointer(null, null);
    private final MemorySegment queue = C.QUEUE_OPEN.pointer(bus, null);

    public static void main(String[] args) {
        Service service = new Service();
        service.start();
        Thread dispatcher = Thread.currentThread();
        Runtime.getRuntime().addShutdownHook(new Thread(() -> service.stop(dispatcher)));
        service.dispatch();
    }

    private void start() {
        C.QUEUE_LOG.check(queue, -1, LOG_TAG); // -1: the level in the setting log.level
        C.QUEUE_EXPECT_CONSUMER.check(queue, 1); // closing also waits through a GC pause

        subscribe("price.get", "", this::quotePrice);
        subscribe("invoice.sent", "", Service::printInvoice);
        subscribe("order.paid", "group=invoices concurrency=8 key=none", this::sendInvoice);
    }

    // Runs on several threads at once. A redelivered job runs again and repeats its follow-up.
    private void sendInvoice(MemorySegment job) {
        String order = C.EVENT_FIELD.text(job, "id");
        if (order == null) { // the job is retried, and then becomes a dead letter
            throw new IllegalArgumentException("the order has no id");
        }
        String data = C.EVENT_DATA.text(job, null);
        String price = request("price.get", data, job);
        System.out.println("order " + order + " costs " + price);
        publish("invoice.sent", data, job);
    }

    private void quotePrice(MemorySegment request) {
        try (Event reply = new Event("price.quote", "{\"eur\":3}", request)) {
            C.REPLY.check(bus, request, reply.handle);
        }
    }

    private static void printInvoice(MemorySegment event) {
        System.out.println("invoice " + C.EVENT_FIELD.text(event, "id")
                + " sent, correlation id " + C.EVENT_CORRELATION.text(event));
    }

    private void subscribe(String pattern, String options, Handler handler) {
        // Without ack=explicit, taking the next event would acknowledge a job that is running.
        long tag = subscriptions.size();
        MemorySegment handle =
                C.QUEUE_SUBSCRIBE.pointer(queue, pattern, "ack=explicit " + options, tag);
        subscriptions.add(new Subscription(handle, handler));
    }

    private void publish(String type, String json, MemorySegment cause) {
        try (Event event = new Event(type, json, cause)) {
            C.PUBLISH_EVENT.check(bus, event.handle, 0);
        }
    }

    private String request(String type, String json, MemorySegment cause) {
        try (Event event = new Event(type, json, cause)) {
            MemorySegment reply = C.REQUEST.pointer(bus, event.handle, 5000);
            String data = C.EVENT_DATA.text(reply, null);
            C.EVENT_UNREF.call(reply);
            return data;
        }
    }

    // Returns when closing has ended or timed out.
    private void dispatch() {
        try (Arena arena = Arena.ofConfined()) {
            MemorySegment nextEvent = arena.allocate(ADDRESS);
            MemorySegment nextTag = arena.allocate(JAVA_LONG);
            long tag = 0;
            while (tag != CLOSED_TAG
                    && (int) C.QUEUE_NEXT.call(queue, -1, nextEvent, nextTag) == 1) {
                MemorySegment event = nextEvent.get(ADDRESS, 0);
                tag = nextTag.get(JAVA_LONG, 0);
                if (C.EVENT_TYPE.text(event).equals("evbus.answer")) {
                    logAnswer(event, tag);
                } else {
                    Handler handler = subscriptions.get((int) tag).handler();
                    pool.execute(() -> run(handler, event));
                }
            }
        }
    }

    // An answer is a log line, the result of closing, or the end of a subscription.
    private static void logAnswer(MemorySegment answer, long tag) {
        if (tag == LOG_TAG || (int) C.ANSWER_ERROR.call(answer) < 0) {
            System.err.println(C.ANSWER_TEXT.text(answer));
        }
        C.EVENT_UNREF.call(answer);
    }

    // If the bus no longer accepts the result, as after closing, the job is redelivered.
    private static void run(Handler handler, MemorySegment event) {
        try {
            handler.handle(event);
            C.EVENT_ACK.call(event);
        } catch (Throwable error) {
            System.err.println(C.EVENT_TYPE.text(event) + " failed: " + error);
            C.EVENT_FAIL.call(event, -1, error.toString()); // -1: the usual retry delay
        } finally {
            C.EVENT_UNREF.call(event);
        }
    }

    // The JVM exits when this hook returns; after SIGTERM, with status 143.
    private void stop(Thread dispatcher) {
        C.QUEUE_CLOSE_BUS.check(queue, 8000, CLOSED_TAG);
        try {
            dispatcher.join();
            pool.shutdown();
            if (!pool.awaitTermination(1, TimeUnit.SECONDS)) {
                return; // a handler has outlasted the timeout, and still uses the bus
            }
        } catch (InterruptedException error) {
            return;
        }
        subscriptions.forEach(subscription -> C.UNSUBSCRIBE.call(subscription.handle()));
        C.FREE.call(bus);
        dispatch(); // the last log lines, which report lost events
        C.QUEUE_FREE.call(queue);
        System.out.println("stopped");
    }

    // An outgoing event. It inherits the correlation id of its cause, and a job is acknowledged
    // only when Redis has the events that it caused.
    private static final class Event implements AutoCloseable {
        final MemorySegment handle;

        Event(String type, String json, MemorySegment cause) {
            handle = C.EVENT_NEW.pointer(type);
            try {
                long length = json.getBytes(StandardCharsets.UTF_8).length;
                C.EVENT_SET_JSON.check(handle, json, length);
                C.EVENT_SET_CAUSE.check(handle, cause);
            } catch (RuntimeException error) {
                close();
                throw error;
            }
        }

        @Override
        public void close() {
            C.EVENT_UNREF.call(handle);
        }
    }

    // One function of evbus.h, on a 64-bit system.
    @SuppressWarnings("restricted")
    private static final class C {
        static final SymbolLookup LIBRARY =
                SymbolLookup.libraryLookup("libevbus.so.0", Arena.global());
        static final MemoryLayout VOID = null, INT = JAVA_INT, LONG = JAVA_LONG, PTR = ADDRESS;

        static final C LAST_ERROR = new C(PTR, "evbus_last_error");
        static final C OPEN_ENV = new C(PTR, "evbus_open_env", PTR, PTR);
        static final C FREE = new C(VOID, "evbus_free", PTR);
        static final C PUBLISH_EVENT = new C(INT, "evbus_publish_event", PTR, PTR, INT);
        static final C REQUEST = new C(PTR, "evbus_request", PTR, PTR, INT);
        static final C REPLY = new C(INT, "evbus_reply", PTR, PTR, PTR);
        static final C UNSUBSCRIBE = new C(INT, "evbus_unsubscribe", PTR);

        static final C QUEUE_OPEN = new C(PTR, "evbus_queue_open", PTR, PTR);
        static final C QUEUE_LOG = new C(INT, "evbus_queue_log", PTR, INT, LONG);
        static final C QUEUE_EXPECT_CONSUMER = new C(INT, "evbus_queue_expect_consumer", PTR, INT);
        static final C QUEUE_SUBSCRIBE = new C(PTR, "evbus_queue_subscribe", PTR, PTR, PTR, LONG);
        static final C QUEUE_NEXT = new C(INT, "evbus_queue_next", PTR, INT, PTR, PTR);
        static final C QUEUE_CLOSE_BUS = new C(INT, "evbus_queue_close_bus", PTR, INT, LONG);
        static final C QUEUE_FREE = new C(VOID, "evbus_queue_free", PTR);
        static final C ANSWER_ERROR = new C(INT, "evbus_answer_error", PTR);
        static final C ANSWER_TEXT = new C(PTR, "evbus_answer_text", PTR);

        static final C EVENT_NEW = new C(PTR, "evbus_event_new", PTR);
        static final C EVENT_SET_JSON = new C(INT, "evbus_event_set_json", PTR, PTR, LONG);
        static final C EVENT_SET_CAUSE = new C(INT, "evbus_event_set_cause", PTR, PTR);
        static final C EVENT_TYPE = new C(PTR, "evbus_event_type", PTR);
        static final C EVENT_DATA = new C(PTR, "evbus_event_data", PTR, PTR);
        static final C EVENT_FIELD = new C(PTR, "evbus_event_field", PTR, PTR);
        static final C EVENT_CORRELATION = new C(PTR, "evbus_event_correlation", PTR);
        static final C EVENT_ACK = new C(INT, "evbus_event_ack", PTR);
        static final C EVENT_FAIL = new C(INT, "evbus_event_fail", PTR, INT, PTR);
        static final C EVENT_UNREF = new C(VOID, "evbus_event_unref", PTR);

        private final MethodHandle function;

        C(MemoryLayout result, String name, MemoryLayout... parameters) {
            FunctionDescriptor type = result == VOID
                    ? FunctionDescriptor.ofVoid(parameters)
                    : FunctionDescriptor.of(result, parameters);
            function = Linker.nativeLinker().downcallHandle(LIBRARY.find(name).orElseThrow(), type);
        }

        // Passes a String as UTF-8 text, and null as NULL.
        Object call(Object... arguments) {
            try (Arena arena = Arena.ofConfined()) {
                List<Object> converted = new ArrayList<>();
                for (Object argument : arguments) {
                    converted.add(switch (argument) {
                        case null -> MemorySegment.NULL;
                        case String text -> arena.allocateFrom(text);
                        default -> argument;
                    });
                }
                return function.invokeWithArguments(converted);
            } catch (Throwable error) {
                throw new IllegalArgumentException("wrong arguments for " + function, error);
            }
        }

        // For a function that fails with a negative code.
        void check(Object... arguments) {
            if ((int) call(arguments) < 0) {
                throw new IllegalStateException(LAST_ERROR.text());
            }
        }

        // For a function that fails with NULL.
        MemorySegment pointer(Object... arguments) {
            MemorySegment result = (MemorySegment) call(arguments);
            if (result.address() == 0) {
                throw new IllegalStateException(LAST_ERROR.text());
            }
            return result;
        }

        // Copies text that the library owns. For binary data, use the length instead.
        String text(Object... arguments) {
            MemorySegment result = (MemorySegment) call(arguments);
            return result.address() == 0 ? null : result.reinterpret(Long.MAX_VALUE).getString(0);
        }
    }
}
