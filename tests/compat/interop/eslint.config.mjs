// eslint.config.mjs - what ESLint recommends, for programs of node and for pages.
import js from '@eslint/js';

const readable = (...names) => Object.fromEntries(names.map((name) => [name, 'readonly']));
const globals = readable('AbortSignal', 'Blob', 'Buffer', 'console', 'fetch', 'process', 'setTimeout', 'structuredClone', 'URL',
    'URLSearchParams');
const page = readable('AbortController', 'AbortSignal', 'document', 'Event', 'fetch', 'localStorage', 'location',
    'clearTimeout', 'crypto', 'matchMedia', 'performance', 'sessionStorage', 'setInterval', 'setTimeout', 'URL',
    'URLSearchParams', 'WebSocket', 'window', 'BroadcastChannel', 'EventSource', 'Option');

export default [
    js.configs.recommended,
    { ignores: ['**/{dashboard,public}/*.js'], languageOptions: { globals } },
    // Tests run code in pages too.
    { files: ['**/{dashboard,incidents}.mjs', '**/{dashboard,public}/*.js'], languageOptions: { globals: page } },
];
