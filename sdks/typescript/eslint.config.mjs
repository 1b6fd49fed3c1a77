import { defineConfig, globalIgnores } from 'eslint/config';
import tseslint from 'typescript-eslint';

export default defineConfig(
  globalIgnores(['**/dist', '**/docs', '**/build']),
  tseslint.configs.strictTypeChecked,
  tseslint.configs.stylisticTypeChecked,
  {
    languageOptions: { parserOptions: { projectService: true } },
    linterOptions: { reportUnusedDisableDirectives: 'error' },
    rules: {
      '@typescript-eslint/explicit-module-boundary-types': 'error',
      '@typescript-eslint/no-import-type-side-effects': 'error',
      // It rejects `key in Object(value)`, although `Object` always returns an object.
      '@typescript-eslint/no-unsafe-in': 'off',
      '@typescript-eslint/no-unused-vars': [
        'error',
        { argsIgnorePattern: '^_', varsIgnorePattern: '^_' },
      ],
      // Numbers, bigints and the data of events can be used in templates.
      '@typescript-eslint/restrict-template-expressions': [
        'error',
        { allow: ['Buffer'], allowBoolean: true, allowNumber: true },
      ],
      eqeqeq: 'error',
    },
  },
  {
    // Tests write JSON into messages, and type tests need type parameters.
    files: ['**/test/**'],
    rules: {
      '@typescript-eslint/no-base-to-string': 'off',
      '@typescript-eslint/no-unnecessary-type-parameters': 'off',
      // Tests pass invalid arguments `as never`.
      '@typescript-eslint/no-unsafe-never': 'off',
    },
  },
  {
    // Code that the compiler must reject has no type.
    files: ['**/test/types/**'],
    rules: { '@typescript-eslint/no-unsafe-assignment': 'off' },
  },
  {
    // Only `require` loads addons.
    files: ['**/src/generated-addons.ts', '**/addon.cjs', '**/bun.mjs'],
    rules: { '@typescript-eslint/no-require-imports': 'off' },
  },
  {
    // `next build` checks these types, which need Next.js and React.
    files: ['**/nextjs/**/*.{ts,tsx}', '**/hosts/project/**/*.{ts,tsx}'],
    extends: [tseslint.configs.disableTypeChecked],
  },
  {
    // JavaScript has no types.
    files: ['**/*.mjs', '**/*.cjs'],
    extends: [tseslint.configs.disableTypeChecked],
    rules: { '@typescript-eslint/explicit-module-boundary-types': 'off' },
  },
);
