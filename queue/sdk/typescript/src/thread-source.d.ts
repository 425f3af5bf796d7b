/** The code of thread/main.ts with its imports, as CommonJS. embed-thread.js writes the module. */
export declare const threadSource: string;
