/**
 * Random Lua programs: statements, closures, metatables, coroutines, all libraries with fitting and with wrong arguments, and
 * commands. Each program ends, and its result depends on no address and no time.
 *
 * A grammar is a list of templates for each symbol. `<name>` in a template stands for a random text of that symbol.
 */
import type { SimRandom } from "../../sim/random.ts";

const words = (text: string) => text.trim().split(/\s+/);
const lines = (text: string) => text.trim().split(/\s*(?:\n| \| )\s*/);

/** The templates for which nesting is not too deep yet. */
const NESTED: Readonly<Record<string, readonly string[]>> = {
  any: lines(
    `<num> | <num> | <str> | <str> | <table> | <call> | (<any> and <any> or <any>) | (<num> < <num>) | (<str> <= <str>) | (<any> == <any>)`,
  ),
  num: lines(`
    (<num> + <num>) | (<num> - <num>) | (<num> * <num>) | (<num> / <small>) | (<num> % 7) | (<small> ^ 3) | (- <num>) | #<str> | #<table>
    math.floor(<num>) | math.ceil(<num>) | math.abs(<num>) | math.max(<num>,<num>) | math.sqrt(<count>) | math.ldexp(<num>,<small>)
    bit.<bitwise>(<num>,<num>) | (tonumber(<numeral>) or 0) | select('#',<call>)`),
  str: lines(`
    (<str> .. <str>) | (<str> .. <num>) | tostring(<num>) | type(<any>) | string.sub(<str>,<num>,<num>) | string.rep(<str>,<small>)
    string.upper(<str>) | string.reverse(<str>) | string.format('%<flags><numberFormat>',<num>) | string.format('%<width>s;%q',<str>,<str>)
    cjson.encode(<any>) | cmsgpack.pack(<any>) | bit.tohex(<num>,<small>) | redis.sha1hex(<str>) | (string.gsub(<str>,<pattern>,<replacement>))`),
  table: lines(
    `{<any>,<any>} | {<any>,<any>,<any>,<call>} | {a=<any>,b=<any>,[<str>]=<any>} | {<any>,[<small>]=<any>} | {[<count>]=<any>,[<count>]=1} | {[<num>]=<any>}`,
  ),
  json: lines(
    `[<json>,<json>] | [ <json> ] | {"a":<json>,"<jsonText>" : <json>} | [<json>,<json>,<json>] | <json><jsonJunk>`,
  ),
  call: lines(`
    string.find(<str>,<pattern>,<num>) | string.find(<str>,<str>,<small>,true) | string.match(<str>,<pattern>) | string.gsub(<str>,<pattern>,<replacement>,<num>)
    string.byte(<str>,<num>,<small>) | string.char(<num>) | string.format(<format>,<any>,<any>) | tonumber(<numeral>,<base>) | tonumber(<any>)
    unpack(<table>,<small>,<small>) | select(<small>,<any>,<any>) | next(<table>) | table.concat(<table>,<str>) | table.maxn(<table>) | math.modf(<num>) | math.frexp(<num>)
    cjson.decode([==[<json>]==]) | cjson.decode([==[<json>]==]) | cjson.decode(cjson.encode(<any>)) | cjson.decode(<str>)
    (function(j) j.<setting>(<option>) return j.encode(<any>),j.decode([==[<json>]==]) end)(cjson.new()) | cjson.new().<setting>(<option>,<option>)
    cmsgpack.unpack(cmsgpack.pack(<any>,<any>)) | cmsgpack.unpack(<bytes>) | cmsgpack.unpack_one(<bytes>,<small>) | cmsgpack.unpack_limit(<bytes>,<small>,<small>)
    struct.pack(<layout>,<num>,<num>,<str>) | struct.unpack(<layout>,<bytes> .. <str>,<count>) | struct.unpack(<layout>,<bytes> .. <bytes>) | struct.size(<layout>)
    pcall(<library>,<any>,<any>) | pcall(<library>,<any>) | <library>() | pcall(function(...) <statement> return <any>,... end,<any>)
    xpcall(function() error(<any>,<count>) end,function(e) return {e} end) | coroutine.resume(coroutine.create(function(x) coroutine.yield(x,<any>) end),<any>)
    (function(x) return function() return x,<any> end end)(<any>)() | loadstring('return ' .. <num>)()
    (function() math.randomseed(<num>) return math.random(),math.random(<small>,<num>) end)()
    redis.call(<command>) | redis.call(<command>) | pcall(redis.call,<command>) | redis.pcall(<command>)`),
  statement: lines(`
    n=<num> | s=<str> | t=<table> | t[<small>]=<str> | t[<str>]=<num> | table.insert(t,<num>) | table.insert(t,<small>,<str>) | table.remove(t,<num>)
    if <any> then <statement> else <statement> end | for i=1,3 do n=n+i <statement> end | repeat local s=<str> <statement> until s
    for k in pairs(<table>) do s=s .. type(k) end | for w in string.gmatch(<str>,<pattern>) do t[#t+1]=w end
    t={<small>,<small>,<small>,<small>} table.sort(t,function(a,b) return a>b end) | n=setmetatable({},{__add=function(_,b) return b end})+<num>
    s=setmetatable({},{__index=function(_,k) return k .. <str> end}).key | redis.pcall(<command>) | redis.pcall(<command>) | redis.setresp(3)`),
};

const FLAT: Readonly<Record<string, readonly string[]>> = {
  any: words("nil true false cjson.null type <num> <num> <str> <str> <table>"),
  num: words(`n <small> <small> <count> <digits> <digits>.<digits> (-<digits>.<digits>) 0.<digits> <digits><digits><digits> <digits>e<count> <digits>e-<count>
    (<digits><digits>/1024) 0.5 2.5 127 128 255 256 65535 65536 (-32) (-33) (-128) (-129) (-32769) 2147483647 2147483648 (-2147483649) 4294967297 1700000000000
    123456789012345 9007199254740993 9223372036854775808 (-9223372036854775808) 18446744073709551616 1e15 1e100 (1/0)`),
  small: words("0 1 1 2 2 3 4 9 (-1) (-2) (-5)"),
  count: words("0 1 1 2 3 5 11 16"),
  str: lines(
    String.raw`s | ARGV[1] | '' | 'a' | 'hello world' | 'k=1, j=22' | '(a(b)c)' | 'a\0b' | '"/\\\n\r\127' | '\195\169\255' | <numeral> | 'a key of more than thirty-two bytes: <digits>'`,
  ),
  numeral: lines(
    "'<digits>' | '-<digits>.<digits>' | '<digits><digits>.<digits><digits>' | ' 12 ' | '0x1F' | '0x' | '1e3' | '1e' | '.5' | '5.' | '-' | '-0' | '+7' | 'zz' | 'ffffffffffff' | 'inf' | '1 2'",
  ),
  table: words("t {} {1,2,3} {'a','b'} {x=1,y='z'} {1,nil,3} KEYS"),
  call: words("unpack(t) tostring(n) s:len()"),
  statement: words("n=n+1 s=s..'x' t[#t+1]=n"),
  base: words("2 8 10 16 16 36 37"),
  bitwise: words("tobit bnot band bor bxor lshift rshift arshift rol ror bswap"),
  flags: ["", "", "<width>", "0<count>", "+", " ", "#", ".<count>", "-8.3"],
  width: ["", "<count>", "-<count>", ".2"],
  numberFormat: words("d d i u x X o e E f g G"),
  format: words("'%d%%%s' '%5c' '%y' '%' '%123d' '%------d' '%s%s%s' '%.99f'"),
  pattern: words("'<item>' '<item><item>' '(<item>)<item>' '^<item>(<item>)' '<item>$'"),
  item: words("%a+ %d* . .- %w? [a-l] [^%s]+ %b() %f[%w] () l %z %1 [ %p"),
  replacement: words("'-' '%0%0' '%1' '%2' {a=1,l=true} string.upper"),
  json: words(
    `true false null [] {} "<jsonText>" "<jsonText><jsonText>" <digits> -<digits>.<digits> <digits>e<count> <digits><digits><digits><digits> <jsonJunk>`,
  ),
  jsonText: words(String.raw`a bc key \n \" \/ \u00e9 \u0000 \ud83d\ude00 \ud83d \udc00 \u12 \x`),
  jsonJunk: words(`, : ] } " - +1 01 0x1f 1. .5 -.5 1e inf -Infinity NaN nul tru x`),
  setting: words(
    "encode_sparse_array encode_max_depth decode_max_depth encode_number_precision encode_keep_buffer encode_invalid_numbers decode_invalid_numbers",
  ),
  option: words("true false nil 'on' 'off' 'null' <small> <count>"),
  bytes: ["'<byte><byte><byte>'", "'<byte><byte><byte><byte><byte><byte><byte><byte><byte><byte>'"],
  byte: words(
    "0 0 1 1 2 65 97 128 144 146 147 161 162 192 193 194 195 196 202 203 204 205 206 207 208 209 210 211 212 217 218 220 224 129\\1 129\\192\\1",
  ).map((byte) => `\\${byte}`),
  layout: words("'<field>' '<field><field>' '<field><field><field>' '!<field><field><field>'"),
  field: words("b B h H l L T i I i3 I6 i8 I12 i40 f d x c c0 c3 s >i2 >d >L !4 !3 z"),
  library:
    words(`bit.band bit.tohex bit.lshift cjson.encode cjson.decode cmsgpack.pack math.fmod math.min redis.error_reply redis.status_reply redis.sha1hex
    string.byte string.sub string.len string.lower rawget rawequal tonumber assert table.concat`),
  command: lines(`
    'echo',<any> | 'echo',<num> | 'set','k',<str> | 'get','k' | 'incrby','k',<num> | 'mget','k','no' | 'type','k' | 'rpush','l',<str>,<num> | 'lrange','l',0,-1 | 'lpop','k'
    'hset','h','f',<num> | 'hgetall','h' | 'hmget','h','f','g' | 'zadd','z',<small>,<str> | 'zrange','z',0,-1,'withscores' | 'get' | 'nosuch'`),
  result: lines(
    `S({<call>}) | S({<call>}) | S({<any>,n,s,t}) | <any> | {<str>,{double=<num>},{ok=<str>},{err=<str>},{map=<table>},{set=<table>}}`,
  ),
};

/** S shows a value with its types, all digits of its numbers, and its entries in the order of `pairs`. */
const SHOW = `local function S(v) local k=type(v) if k=='table' then local o={#v} for a,b in pairs(v) do o[#o+1]={S(a),S(b)} end return o end
return k=='number' and (v~=v and 'nan' or ('%.17g'):format(v)) or k=='string' and '"'..v or k=='boolean' and tostring(v) or k end\n`;

function expand(random: SimRandom, template: string, depth: number): string {
  return template.replace(/<(\w+)>/g, (_, symbol: string) => {
    if (symbol === "digits") return `${random.magnitude(1, 999_999)}`;
    const isNested = symbol in NESTED && depth > 0 && (symbol === "call" || random.chance(0.6));
    const text = expand(
      random,
      random.pick((isNested ? NESTED : FLAT)[symbol]!),
      isNested ? depth - 1 : depth,
    );
    return symbol === "statement" ? `do ${text} end` : text;
  });
}

/** The program expects one key and one argument. */
export function randomProgram(random: SimRandom): string {
  const body = expand(
    random,
    `${"<statement>\n".repeat(random.below(3))}return <result>`,
    random.between(1, 4),
  );
  const clearing = /redis\.p?call/.test(body) ? "redis.call('del','k','l','h','z') " : "";
  return `${body.includes("S(") ? SHOW : ""}${clearing}local n,s,t=7,'text',{4,5}\n${body}`;
}
