import { types } from "node:util";
import { invalid } from "./errors.js";

export type LogFields = Record<string, string | number>;

/**
 * console, pino, winston and NestJS's Logger fit this interface, and each is called in its own way. fields.err is the
 * thrown value. For other loggers that field is not enumerable, because an error's properties often hold tokens.
 */
export interface Logger {
  warn(message: string, fields: LogFields & { readonly err?: unknown }): void;
  error(message: string, fields: LogFields & { readonly err?: unknown }): void;
}

type Level = keyof Logger;
/** Writes one entry, and never throws. */
export type Log = (level: Level, message: string, fields: LogFields, err?: unknown) => void;
type Methods = Record<Level, (...args: unknown[]) => void>;

/** Returns a log that adds the common fields to each entry. Without a logger, the entries go to stderr. */
export function logTo(logger: Logger | undefined, common: LogFields = {}): Log {
  const write = logger === undefined || logger === null ? printLine : writerOf(logger as Methods);
  return (level, message, fields, err) => {
    const entry = [level, `tierq: ${message}`, { ...common, ...fields }, err] as const;
    try {
      write(...entry);
    } catch {
      printLine(...entry); // A broken logger must not keep a job from being settled.
    }
  };
}

function writerOf(logger: Methods): Log {
  if (typeof logger.warn !== "function" || typeof logger.error !== "function") {
    throw invalid("logger: pass an object with the methods warn and error");
  }
  if (Symbol.for("pino.serializers") in logger) return (...entry) => writeToPino(logger, ...entry);
  if ("verbose" in logger && "log" in logger && !("info" in logger)) return (...entry) => writeToNest(logger, ...entry);
  const isWinston = "transports" in logger && "exceptions" in logger;
  return (level, message, fields, err) => {
    if (err !== undefined) Object.defineProperty(fields, "err", { value: err, enumerable: isWinston });
    logger[level](message, fields);
  };
}

/** pino takes the fields first, and prints the stack and the causes of err by itself. */
function writeToPino(logger: Methods, level: Level, message: string, fields: LogFields, err?: unknown): void {
  const { stack, ...rest } = fields;
  logger[level](types.isNativeError(err) ? { ...rest, err } : fields, message);
}

/** Only a message, and the stack of an error, reach every logger that NestJS can have behind its Logger. */
function writeToNest(logger: Methods, level: Level, message: string, fields: LogFields, _err?: unknown): void {
  const { stack, ...rest } = fields;
  if (level === "error" && /^.+\n\s+at .+:\d+:\d+/.test(`${stack}`)) {
    logger.error(lineOf(message, rest), `${stack}`.replace(/(?!\n)[\p{Cc}\p{Bidi_Control}]/gu, "\ufffd"));
  } else {
    logger[level](lineOf(message, fields));
  }
}

function printLine(_level: Level, message: string, fields: LogFields, _err?: unknown): void {
  console.error("%s", lineOf(message, fields));
}

function lineOf(message: string, fields: LogFields): string {
  return `${message} ${JSON.stringify(fields).replace(/[\p{Cc}\p{Bidi_Control}\u2028\u2029]/gu, "\ufffd")}`;
}
