const js = require('@eslint/js');

const globals = [
  '__dirname',
  'AbortController',
  'AbortSignal',
  'Buffer',
  'console',
  'DOMException',
  'performance',
  'process',
  'URL',
  'setImmediate',
  'setTimeout',
  'clearTimeout',
  'structuredClone',
];

module.exports = [
  js.configs.recommended,
  {
    languageOptions: { globals: Object.fromEntries(globals.map((name) => [name, 'readonly'])) },
    rules: {
      'no-unused-vars': ['error', { varsIgnorePattern: '^_' }],
      'no-redeclare': ['error', { builtinGlobals: false }],
    },
  },
  { files: ['*.js'], languageOptions: { sourceType: 'commonjs' } },
];
