/** The build includes such a file as a string. */
declare module '*.sql' {
  const text: string;
  export default text;
}
