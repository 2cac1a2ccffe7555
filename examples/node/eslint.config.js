import js from '@eslint/js';

const globals = [
  'AbortController',
  'Buffer',
  'console',
  'performance',
  'process',
  'URL',
  'setImmediate',
  'setTimeout',
  'clearTimeout',
  'structuredClone',
];

export default [
  js.configs.recommended,
  {
    languageOptions: { globals: Object.fromEntries(globals.map((name) => [name, 'readonly'])) },
    rules: {
      'no-unused-vars': ['error', { varsIgnorePattern: '^_' }],
      'no-redeclare': ['error', { builtinGlobals: false }],
    },
  },
];
