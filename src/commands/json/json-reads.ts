/**
 * The JSON commands that describe values. A JSONPath gets an array with an answer for each match, and null for a match of the wrong
 * type. A legacy path gets the answer for its first match, or an error.
 */

import { isContainer, isNumber, JsonKind, JsonText, unescaped } from "../../base/json/json-text.ts";
import type { CommandError } from "../../base/reply-errors.ts";
import { formatShortest } from "../../base/text/double.ts";
import type { CommandContext, Handlers } from "../../execution/handler.ts";
import type { ReplyWriter } from "../../resp/reply-writer.ts";
import type { Steps } from "../../store/jobs/job.ts";
import { areEqualTexts } from "../../store/types/json/comparison.ts";
import { isInt64, isInteger, numberOf } from "../../store/types/json/numbers.ts";
import type { JsonPath } from "../../store/types/json/path.ts";
import { boundWithin, type JsonSelection } from "../../store/types/json/selection.ts";
import { countOf, type JsonValue } from "../../store/types/json/stored-form.ts";
import {
  BAD_SYNTAX,
  findDocument,
  indexArgument,
  lastPathArgument,
  longJson,
  NO_SUCH_KEY,
  noSuchPath,
  pathArgument,
  shortJson,
  typeNameOf,
  wrongValue,
} from "./json-arguments.ts";
import { JsonReply, reachOf, readInJob } from "./json-jobs.ts";

interface Question {
  /** Whether RESP3 has one more array around the reply. */
  readonly isWrapped?: boolean;
  /** The only kind of value that has an answer, and the error of a legacy path for any other. */
  readonly only?: { readonly kind: number; error(path: JsonPath, value: JsonValue): CommandError };
  /** The error for a legacy path without a match; without it the reply is null. */
  readonly noMatch?: (path: JsonPath) => CommandError;
  /** A question has one of these two. The first reads nothing within a tree. */
  readonly answer?: (value: JsonValue, reply: ReplyWriter) => void;
  readonly answerInSteps?: (value: JsonValue, reply: JsonReply, selection: JsonSelection) => Steps;
}

/** Returns false if the value has the wrong type, and null has been replied. */
function hasAnswer(
  { only }: Question,
  path: JsonPath,
  value: JsonValue,
  reply: ReplyWriter,
): boolean {
  if (only === undefined || only.kind === value.kind) return true;
  if (path.isLegacy) throw only.error(path, value);
  reply.nullBulk();
  return false;
}

function wrap(reply: ReplyWriter, { isWrapped }: Question): void {
  if (isWrapped === true && reply.protocol === 3) reply.array(1);
}

function beginReply(
  reply: ReplyWriter,
  path: JsonPath,
  question: Question,
  matchCount: number,
): void {
  wrap(reply, question);
  if (!path.isLegacy) reply.array(matchCount);
  else if (matchCount > 0) return;
  else if (question.noMatch === undefined) reply.nullBulk();
  else throw question.noMatch(path);
}

/** REQUIRES: the document is open, and exists. */
function* ask(context: CommandContext, path: JsonPath, question: Question, keyIndex = 1): Steps {
  const { reply, store } = context;
  const { answer, answerInSteps } = question;
  if (path.isStatic && answer !== undefined) {
    const value = store.json.find(path.route);
    beginReply(reply, path, question, value === undefined ? 0 : 1);
    if (value !== undefined && hasAnswer(question, path, value, reply)) answer(value, reply);
    return;
  }
  const { protocol } = reply;
  const answers = yield* readInJob(
    context,
    keyIndex,
    reachOf(context, path),
    function* (selection, job) {
      const long = new JsonReply(job, protocol);
      yield* selection.visit(path, function* ({ value }) {
        if (hasAnswer(question, path, value, long.writer)) {
          if (answer !== undefined) answer(value, long.writer);
          else {
            selection.spend(value.textBytes);
            yield* answerInSteps!(value, long, selection);
          }
        }
        long.count++;
        long.settle();
        return path.isLegacy;
      });
      return long;
    },
  );
  beginReply(reply, path, question, answers.count);
  answers.appendTo(reply);
}

/** Returns the handler of `key [path]`. A missing key is an error only with a JSONPath, and only if the question has a kind. */
const asking = (question: Question) =>
  function* (context: CommandContext): Steps {
    const path = lastPathArgument(context);
    if (findDocument(context)) yield* ask(context, path, question);
    else if (path.isLegacy || question.only === undefined) {
      wrap(context.reply, question);
      context.reply.nullBulk();
    } else throw NO_SUCH_KEY;
  };

const answerCount = (value: JsonValue, reply: ReplyWriter): void => reply.integer(countOf(value));

function* answerNames(object: JsonValue, reply: JsonReply, selection: JsonSelection): Steps {
  reply.writer.array(countOf(object));
  yield* selection.reader.each(object, (_, name) => {
    reply.writer.bulkBytes(unescaped(name as JsonText));
    reply.settle();
    return false;
  });
}

/** An integer that the protocol cannot hold is a double with all its digits. */
export function replyNumber(reply: ReplyWriter, text: JsonText): void {
  const number = isInteger(text) ? numberOf(text) : undefined;
  if (typeof number === "number") reply.integer(number);
  else if (number !== undefined && isInt64(number)) reply.bigInteger(number);
  else reply.double(number === undefined ? formatShortest(Number(`${text}`)) : `${text}`);
}

function* answerInProtocol(value: JsonValue, reply: JsonReply, selection: JsonSelection): Steps {
  const { writer } = reply;
  const { kind } = value;
  if (isContainer(kind)) {
    writer.array(1 + countOf(value) * (kind === JsonKind.OBJECT ? 2 : 1));
    writer.simple(String.fromCharCode(kind));
    yield* selection.reader.each(value, (child, step) => {
      if (typeof step !== "number") writer.bulkBytes(unescaped(step));
      return answerInProtocol(child, reply, selection);
    });
  } else if (!(value instanceof JsonText)) {
    writer.bulkHeader(value.count);
    yield* selection.reader.each(value, (piece) => {
      writer.raw(unescaped(piece as JsonText));
      reply.settle();
      return false;
    });
    writer.crlf();
  } else if (kind === JsonKind.STRING) writer.bulkBytes(unescaped(value.inner));
  else if (isNumber(kind)) replyNumber(writer, value);
  else if (kind === JsonKind.NULL) writer.nullBulk();
  else writer.simple(`${value}`);
  reply.settle();
}

function* findInArrays(context: CommandContext): Steps {
  if (context.request.count > 6) throw BAD_SYNTAX;
  const path = pathArgument(context, 2);
  const wanted = (shortJson(context, 3) ?? (yield* longJson(context, 3))).text;
  const start = indexArgument(context, 4);
  const stop = indexArgument(context, 5) || Infinity;
  if (!findDocument(context)) throw noSuchPath(path, "", true);
  yield* ask(context, path, {
    only: { kind: JsonKind.ARRAY, error: (_, value) => wrongValue("array", value) },
    noMatch: noSuchPath,
    *answerInSteps(array, reply, selection) {
      const count = countOf(array);
      // As in Redis, a start beyond the end means the last element.
      const from = Math.max(0, Math.min(boundWithin(start, count), count - 1));
      let index = from - 1;
      const isWanted = (value: JsonValue) => {
        index++;
        return value instanceof JsonText
          ? areEqualTexts(value, wanted)
          : selection.compare(value, "==", wanted);
      };
      const isFound = yield* selection.reader.each(array, isWanted, from, boundWithin(stop, count));
      reply.writer.integer(isFound ? index : -1);
    },
  });
}

const SIZE: Question = {
  noMatch: noSuchPath,
  answer: (value, reply) => reply.integer(value.textBytes),
};

function* debugMemory(context: CommandContext): Steps {
  const path = lastPathArgument(context, 3);
  if (findDocument(context, 2)) yield* ask(context, path, SIZE, 2);
  else if (path.isLegacy) context.reply.integer(0);
  else context.reply.array(0);
}

export const JSON_READ_HANDLERS: Handlers = {
  "json.type": asking({
    isWrapped: true,
    answer: (value, reply) => reply.bulkLatin1(typeNameOf(value)),
  }),
  "json.strlen": asking({
    only: { kind: JsonKind.STRING, error: (_, value) => wrongValue("string", value) },
    noMatch: noSuchPath,
    answer: answerCount,
  }),
  "json.arrlen": asking({
    only: { kind: JsonKind.ARRAY, error: (path) => noSuchPath(path, "not an array", true) },
    noMatch: (path) => noSuchPath(path, "", true),
    answer: answerCount,
  }),
  "json.objlen": asking({
    only: { kind: JsonKind.OBJECT, error: (_, value) => wrongValue("object", value) },
    answer: answerCount,
  }),
  "json.objkeys": asking({
    only: { kind: JsonKind.OBJECT, error: (path) => noSuchPath(path, "not an object") },
    answerInSteps: answerNames,
  }),
  "json.resp": asking({ noMatch: noSuchPath, answerInSteps: answerInProtocol }),
  "json.arrindex": findInArrays,
  "json.debug|memory": debugMemory,
};
