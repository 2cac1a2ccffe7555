// Service.cs - a service that calls libevbus through P/Invoke (.NET 8 or later).
//
//   export EVBUS_REDIS_URL=redis://127.0.0.1 EVBUS_BUS_NAME=invoices
//   dotnet new console -o service && cp Service.cs service/Program.cs
//   dotnet build service -o out && dotnet out/service.dll
//   evbus pub order.paid '{"id":7}' --correlation checkout-7     # in another terminal
//
// For each order.paid, a worker requests a price and publishes invoice.sent. There are no
// callbacks: the main thread reads events, replies and log lines from one queue, and starts the
// handlers as tasks. SIGTERM lets the running jobs finish. See evbus_languages(7).

#nullable enable

using System;
using System.Collections.Concurrent;
using System.Collections.Generic;
using System.Runtime.InteropServices;
using System.Text;
using System.Threading;
using System.Threading.Tasks;
using static Evbus;

sealed class Service
{
    // The tags of subscriptions and requests are positive.
    const long LogTag = -1;
    const long ClosedTag = -2;

    readonly Dictionary<long, (nint Handle, Func<nint, Task> Handler)> subscriptions = new();
    readonly ConcurrentDictionary<long, TaskCompletionSource<string?>> requests = new();
    readonly CountdownEvent running = new(1); // the dispatcher and each running handler
    readonly nint bus;
    readonly nint queue;
    long lastTag;
    int stopping;

    static int Main()
    {
        try
        {
            new Service().Run();
            return 0;
        }
        catch (EvbusException error)
        {
            Console.Error.WriteLine(error.Message);
            return 1;
        }
    }

    Service()
    {
        bus = Check(evbus_open_env(null, null));
        queue = Check(evbus_queue_open(bus, null));
        Check(evbus_queue_log(queue, -1, LogTag)); // -1: the level in the setting log.level
        Check(evbus_queue_expect_consumer(queue, 1)); // closing also waits through a GC pause

        Subscribe("price.get", "", QuotePrice);
        Subscribe("invoice.sent", "", PrintInvoice);
        Subscribe("order.paid", "group=invoices concurrency=8 key=none", SendInvoice);
    }

    // Several jobs run at once. A redelivered job runs again and repeats its follow-up.
    async Task SendInvoice(nint job)
    {
        string order = Text(evbus_event_field(job, "id"))
            ?? throw new ArgumentException("the order has no id"); // retried, then a dead letter
        string data = Text(evbus_event_data(job, 0))!;
        string? price = await Request("price.get", data, job);
        Console.WriteLine($"order {order} costs {price}");
        Send("invoice.sent", data, job, sent => evbus_publish_event(bus, sent, 0));
    }

    Task QuotePrice(nint request)
    {
        Send("price.quote", """{"eur":3}""", request, reply => evbus_reply(bus, request, reply));
        return Task.CompletedTask;
    }

    static Task PrintInvoice(nint invoice)
    {
        string? order = Text(evbus_event_field(invoice, "id"));
        string? correlation = Text(evbus_event_correlation(invoice));
        Console.WriteLine($"invoice {order} sent, correlation id {correlation}");
        return Task.CompletedTask;
    }

    void Subscribe(string pattern, string options, Func<nint, Task> handler)
    {
        // Without ack=explicit, taking the next event would acknowledge a job that is running.
        long tag = Interlocked.Increment(ref lastTag);
        nint handle = Check(evbus_queue_subscribe(queue, pattern, "ack=explicit " + options, tag));
        subscriptions[tag] = (handle, handler);
    }

    // Creates an event and passes it to send(). It inherits the correlation id of its cause, and
    // a job is acknowledged only when Redis has the events that it caused.
    static void Send(string type, string json, nint cause, Func<nint, int> send)
    {
        nint outgoing = Check(evbus_event_new(type));
        try
        {
            Check(evbus_event_set_json(outgoing, json, (nuint)Encoding.UTF8.GetByteCount(json)));
            Check(evbus_event_set_cause(outgoing, cause));
            Check(send(outgoing));
        }
        finally
        {
            evbus_event_unref(outgoing);
        }
    }

    async Task<string?> Request(string type, string json, nint cause)
    {
        // Without this option, the code after "await" would run on the dispatcher's thread.
        var reply = new TaskCompletionSource<string?>(
            TaskCreationOptions.RunContinuationsAsynchronously);
        long tag = Interlocked.Increment(ref lastTag);
        requests[tag] = reply;
        try
        {
            Send(type, json, cause, e => evbus_queue_request(queue, e, "timeout=5s", tag));
            return await reply.Task;
        }
        finally
        {
            requests.TryRemove(tag, out _);
        }
    }

    void Run()
    {
        using var terminate = PosixSignalRegistration.Create(PosixSignal.SIGTERM, Stop);
        using var interrupt = PosixSignalRegistration.Create(PosixSignal.SIGINT, Stop);
        Dispatch();

        running.Signal();
        if (!running.Wait(TimeSpan.FromSeconds(1)))
            return; // a handler has outlasted the timeout, and still uses the bus
        foreach (var subscription in subscriptions.Values)
            evbus_unsubscribe(subscription.Handle);
        evbus_free(bus);
        Dispatch(); // the last log lines, which report lost events
        evbus_queue_free(queue);
        Console.WriteLine("stopped");
    }

    void Stop(PosixSignalContext signal)
    {
        signal.Cancel = true; // Run() ends the process
        if (Interlocked.Exchange(ref stopping, 1) == 0)
            Check(evbus_queue_close_bus(queue, 8000, ClosedTag));
    }

    // Returns when closing has ended or timed out.
    void Dispatch()
    {
        long tag = 0;
        while (tag != ClosedTag && evbus_queue_next(queue, -1, out nint next, out tag) == 1)
        {
            if (Text(evbus_event_type(next)) == "evbus.answer")
            {
                HandleAnswer(next, tag);
                continue;
            }
            var handler = subscriptions[tag].Handler;
            running.AddCount();
            Task.Run(() => HandleEvent(handler, next));
        }
    }

    // An answer is a reply, a log line, the result of closing, or the end of a subscription.
    void HandleAnswer(nint answer, long tag)
    {
        bool failed = evbus_answer_error(answer) < 0;
        string? text = Text(evbus_answer_text(answer));
        if (requests.TryGetValue(tag, out var reply))
        {
            if (failed)
                reply.SetException(new EvbusException(text));
            else
                reply.SetResult(Text(evbus_event_data(evbus_answer_at(answer, 0), 0)));
        }
        else if (tag == LogTag || failed)
        {
            Console.Error.WriteLine(text);
        }
        evbus_event_unref(answer);
    }

    // If the bus no longer accepts the result, as after closing, the job is redelivered.
    async Task HandleEvent(Func<nint, Task> handler, nint incoming)
    {
        try
        {
            await handler(incoming);
            evbus_event_ack(incoming);
        }
        catch (Exception error)
        {
            Console.Error.WriteLine($"{Text(evbus_event_type(incoming))} failed: {error.Message}");
            evbus_event_fail(incoming, -1, error.Message); // -1: the usual retry delay
        }
        finally
        {
            evbus_event_unref(incoming);
            running.Signal();
        }
    }
}

sealed class EvbusException(string? message) : Exception(message);

// The functions of evbus.h. Text results are nint, because .NET would free a string result.
static class Evbus
{
    const string Lib = "libevbus.so.0";

    // Copies text that the library owns. For binary data, use the length instead.
    public static string? Text(nint text) => Marshal.PtrToStringUTF8(text);

    // The error message is thread-local, so no "await" may come between a call and its check.
    public static int Check(int code) => code >= 0 ? code : throw LastError();
    public static nint Check(nint handle) => handle != 0 ? handle : throw LastError();
    static EvbusException LastError() => new(Text(evbus_last_error()));

    [DllImport(Lib)] static extern nint evbus_last_error();
    [DllImport(Lib)] public static extern nint evbus_open_env(string? file, string? settings);
    [DllImport(Lib)] public static extern void evbus_free(nint bus);
    [DllImport(Lib)] public static extern int evbus_publish_event(nint bus, nint e, int flags);
    [DllImport(Lib)] public static extern int evbus_reply(nint bus, nint request, nint reply);
    [DllImport(Lib)] public static extern int evbus_unsubscribe(nint subscription);

    [DllImport(Lib)] public static extern nint evbus_queue_open(nint bus, string? options);
    [DllImport(Lib)] public static extern int evbus_queue_log(nint queue, int level, long tag);
    [DllImport(Lib)] public static extern int evbus_queue_expect_consumer(nint queue, int on);
    [DllImport(Lib)] public static extern nint evbus_queue_subscribe(
        nint queue, string pattern, string options, long tag);
    [DllImport(Lib)] public static extern int evbus_queue_next(
        nint queue, int timeoutMs, out nint e, out long tag);
    [DllImport(Lib)] public static extern int evbus_queue_request(
        nint queue, nint e, string options, long tag);
    [DllImport(Lib)] public static extern int evbus_queue_close_bus(
        nint queue, int timeoutMs, long tag);
    [DllImport(Lib)] public static extern void evbus_queue_free(nint queue);
    [DllImport(Lib)] public static extern int evbus_answer_error(nint answer);
    [DllImport(Lib)] public static extern nint evbus_answer_text(nint answer);
    [DllImport(Lib)] public static extern nint evbus_answer_at(nint answer, int index);

    [DllImport(Lib)] public static extern nint evbus_event_new(string type);
    [DllImport(Lib)] public static extern int evbus_event_set_json(nint e, string json, nuint size);
    [DllImport(Lib)] public static extern int evbus_event_set_cause(nint e, nint cause);
    [DllImport(Lib)] public static extern nint evbus_event_type(nint e);
    [DllImport(Lib)] public static extern nint evbus_event_data(nint e, nint length);
    [DllImport(Lib)] public static extern nint evbus_event_field(nint e, string name);
    [DllImport(Lib)] public static extern nint evbus_event_correlation(nint e);
    [DllImport(Lib)] public static extern int evbus_event_ack(nint e);
    [DllImport(Lib)] public static extern int evbus_event_fail(nint e, int delayMs, string reason);
    [DllImport(Lib)] public static extern void evbus_event_unref(nint e);
}
