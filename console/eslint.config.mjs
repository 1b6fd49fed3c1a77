import shared from '../sdks/typescript/eslint.config.mjs';

export default [
  ...shared,
  {
    languageOptions: { parserOptions: { tsconfigRootDir: import.meta.dirname } },
  },
  {
    // Event handlers are written as `() => setValue(value)`.
    files: ['**/*.ts', '**/*.tsx'],
    rules: {
      '@typescript-eslint/no-confusing-void-expression': ['error', { ignoreArrowShorthand: true }],
    },
  },
];
