// publish.js - the form that publishes an event. Its id stays the same until Redis has confirmed it, or the event changes.
import { ask, Refusal } from './gateway.js';
import { byId, say, time } from './text.js';

/** @type {?{ body: string, id: string }} */
let unconfirmed = null;

/** @type {() => string} A version 7 UUID, as the library generates. crypto.randomUUID() would need HTTPS. */
function newId() {
    const bytes = crypto.getRandomValues(new Uint8Array(10));
    bytes[0] = 0x70 | (bytes[0] & 0x0f);
    bytes[2] = 0x80 | (bytes[2] & 0x3f);
    const digits = Date.now().toString(16).padStart(12, '0') +
        Array.from(bytes, (byte) => byte.toString(16).padStart(2, '0')).join('');
    return digits.replace(/^(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-');
}

/** @type {(fields: any) => string} The data go out as they were typed: numbers keep all their digits. */
function bodyOf({ type, correlation, data }) {
    const text = data.value.trim();
    JSON.parse(text || 'null');
    const id = correlation.value.trim();
    const head = JSON.stringify({ type: type.value.trim(), ...(id && { correlationId: id }) });
    return text ? `${head.slice(0, -1)},"payload":${text}}` : head;
}

/** @type {(submission: { body: string, id: string }) => Promise<any>} Waits for Redis, unless the gateway has none. */
async function send({ body, id }) {
    try {
        return await ask(`api/events/publish?confirm=yes&eventId=${id}`, { method: 'POST', body });
    } catch (error) {
        if (!error.message.startsWith('the gateway has no Redis'))
            throw error;
        return ask('api/events/publish', { method: 'POST', body });
    }
}

/** @type {(text: string, isError?: boolean) => void} */
function report(text, isError = false) {
    say('publish-what', text);
    byId('publish-what').classList.toggle('error', isError);
}

/** @type {(type: string) => Promise<void>} Throws if the event was refused. */
async function submit(type) {
    const began = Date.now();
    const { id } = unconfirmed;
    try {
        const { event, publishedTo } = await send(unconfirmed);
        unconfirmed = null;
        report(`Published ${event.type} at ${time(event.timestamp)}` +
            `${publishedTo.redis ? '' : ', to clients of this gateway only'}. Id: ${event.id}`);
    } catch (error) {
        if (error instanceof Refusal && error.status !== 504)
            throw error;
        if (error.message.includes('Redis has not confirmed it in time'))
            report(`Buffered ${type} at ${time(began)}. The gateway sends it once Redis responds, ` +
                `unless it stops first. Search the history before you publish it again. Id: ${id}`);
        else
            report(`No confirmation: ${error.message}. ${type} may still be stored. ` +
                `Search the history before you publish it again. Id: ${id}`, true);
    }
}

/** @type {(form: HTMLFormElement) => Promise<void>} */
export async function publish(form) {
    const fields = /** @type {any} */ (form.elements);
    const body = bodyOf(fields);
    if (body !== unconfirmed?.body)
        unconfirmed = { body, id: newId() };

    report('Publishing …');
    byId('publish-what').focus(); // a second Enter does nothing, even if the response is quicker
    for (const field of fields)
        field.disabled = true;
    try {
        await submit(fields.type.value.trim());
    } finally {
        for (const field of fields)
            field.disabled = false;
    }
}
