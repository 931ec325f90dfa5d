/**
 * Random Lua programs on strings over 1 MiB and on collections that need jobs. dkv runs such a program several times, and each run
 * chooses other calls, by TIME and by random numbers.
 *
 * A program returns its choices and a digest of each reply. Given the choices as arguments, it makes the same calls again.
 */
import type { SimRandom } from "../../sim/random.ts";

/** Scripts that write the keys which the programs use. */
export const FILL = [
  "redis.call('flushall') return 1",
  "for i,k in ipairs{'a','b','c'} do redis.call('set',k,string.rep(k..'\\255bits'..i,160000+i)) end return 1",
  "redis.call('select',1) redis.call('set','a',string.rep('other',220000)) return 1",
  "for i=1,4200 do redis.call('zadd','y',i,'m'..i) redis.call('zadd','z',-i,'m'..i+50) redis.call('rpush','l',i*7%4201) end return 1",
];

const DIGEST = `local function digest(v) return type(v)=='string' and redis.sha1hex(v) or redis.sha1hex(cmsgpack.pack(v)) end\n`;

/** Returns digests of all that the programs write. A weight of 0 gives scores of -0, which dkv stores as 0 (docs/differences.md). */
export const CONTENTS = `${DIGEST}local u=redis.call('zrange','u',0,-1,'withscores')
for i=2,#u,2 do if u[i]=='-0' then u[i]='0' end end
local all={redis.call('dbsize'),digest(u),digest(redis.call('lrange','m',0,-1))}
for _,k in ipairs{'a','b','c'} do all[#all+1]=digest(redis.call('get',k)) end return all`;

/** pick(n) is below n. The seed is not the same in two runs. */
const HEAD = `${DIGEST}local choices,replies={},{}
local function time() return tonumber(redis.call('time')[2]) end
math.randomseed(time())
local function pick(n)
  local choice=tonumber(ARGV[#choices+1]) or (#choices%2==0 and time() or math.random(1e6))%n
  choices[#choices+1]=choice
  return choice
end
local function one(...) return (select(pick(select('#',...))+1,...)) end
local function key() return one('a','b','c') end
local function call(...) replies[#replies+1]=digest(redis.pcall(...)) end
`;

const READS = [
  "call('bitcount',key(),pick(5000),-1-pick(5000))",
  "call('bitcount','a',pick(8),-1-pick(8),'bit')",
  "call('bitcount','a')",
  "call('bitpos','a',pick(2))",
  "call('get',key())",
  "call('get','b')",
  "call('getrange','a',pick(1000),-1)",
  "redis.call('select',pick(2)) call('get','a') redis.call('select',0)",
  "redis.setresp(one(2,3)) call('zrange','y',0,-1,'withscores') redis.setresp(2)",
  "call('lrange','l',pick(50),-1)",
  "call('zunion',2,'y','z','weights',pick(9),1,'withscores')",
  "call('sort','l',one('asc','desc'))",
];

const WRITES = [
  "call('bitop',one('and','or','xor'),'c','a','b')",
  "call('bitop','not',key(),key())",
  "call('set',key(),pick(1e6)..string.rep('v',1100000))",
  "call('set','b',string.rep('same',280000))",
  "local k='n'..pick(1e6) call('set',k,string.rep('v',1100000)) call('strlen',k) call('del',k)",
  "call('setrange','a',pick(1000),pick(1e6))",
  "call('setrange','a',0,pick(1e6)) call('copy','a','b','replace')",
  "call('append',key(),pick(1e6))",
  "call('copy',key(),key(),'replace')",
  "local k='n'..pick(1e6) call('rename','a',k) call('rename',k,'a')",
  "call('zunionstore','u',2,'y','z','weights',1,pick(9))",
  "call('zrangestore','u',one('y','z'),pick(50),-1)",
  "call('sort','l',one('asc','desc'),'store','m')",
];

/** Takes longer than a script may run at once. */
const LONG = "local start=time() repeat until (time()-start)%1e6>25000";

export function randomLargeProgram(random: SimRandom): string {
  const some = (most: number, templates: readonly string[]) =>
    Array.from({ length: random.between(0, most) }, () => `do ${random.pick(templates)} end`);
  // Reads wait only before the first write.
  const statements = [...some(3, READS), ...some(2, WRITES), ...some(2, [...READS, ...WRITES])];
  if (random.chance(0.15)) statements.unshift(LONG);
  return `${HEAD}${statements.join("\n")}\nreturn {choices,replies}`;
}
