// eslint.config.mjs - what ESLint recommends, for programs of node and for pages.
import js from '@eslint/js';

const readable = (...names) => Object.fromEntries(names.map((name) => [name, 'readonly']));
const globals = readable('Buffer', 'console', 'process', 'setTimeout', 'URL');
const page = readable('AbortController', 'AbortSignal', 'document', 'Event', 'fetch', 'localStorage', 'location',
    'clearTimeout', 'matchMedia', 'performance', 'sessionStorage', 'setInterval', 'setTimeout', 'URL', 'URLSearchParams',
    'WebSocket', 'window');

export default [
    js.configs.recommended,
    { files: ['*.mjs'], languageOptions: { globals } },
    { files: ['dashboard.mjs', 'incidents.mjs', 'dashboard/*.js'], languageOptions: { globals: page } }, // tests run code in pages
];
