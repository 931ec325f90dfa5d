/** Rules for the place of the backup: whether each node could write there, and whether a restore would give this cluster's data. */
import { type AnsweringNode, countedNodes, isAnswering } from "../observation.ts";
import { type HealthRule, nodeRule, type SubjectRule, wordsFor } from "../rule.ts";

type Words = Omit<SubjectRule<AnsweringNode>, "finds">;

/** A rule for one outcome of a node's trial. Spares count, since they become members. */
function trialRule(outcome: string, words: Words): HealthRule {
  return nodeRule({
    ...words,
    finds: ({ info }) => info.text("backup_trial") === outcome && info.text("backup_trial_error"),
  });
}

/** A rule for a field that is 1 at the node that archives. */
function archiverRule(field: string, words: Words): HealthRule {
  return nodeRule({
    ...words,
    finds: ({ info }) => ["backup_archiving", field].every((name) => info.number(name) === 1),
  });
}

/** Returns how the place of `node` differs from that of `model`. Two paths may lead to one repository. */
function differenceOf(node: AnsweringNode, model: AnsweringNode): string | false {
  const { info } = node;
  if (!info.has("backup_to")) return "it has none";
  const isSame = (name: string) =>
    info.text(name) !== "" && info.text(name) === model.info.text(name);
  if (isSame("backup_to") || isSame("backup_repository")) return false;
  return `${info.text("backup_to")}, while ${model.address} has ${model.info.text("backup_to")}`;
}

const DIFFERS: Words = {
  name: "backup-to-differs",
  weight: "warning",
  alert: "DkvBackupDiffers",
  needsOthers: true,
  says: ["has another `backup-to`", "have another `backup-to`"],
  advice:
    "After a failover the repository would get nothing. Give every node the same `backup-to`.",
};

export const REPOSITORY_RULES: readonly HealthRule[] = [
  archiverRule("backup_disputed", {
    name: "backup-two-copies",
    weight: "critical",
    says: ["shares its backup with a copy of itself", "share their backups with copies of them"],
    advice:
      "A clone of the disks has written to the repository, so a restore needs `--line`. Stop the clone, or give it its own `backup-to`. Then send `BGSAVE ADOPT` to each primary whose data counts.",
  }),
  trialRule("missing", {
    name: "backup-repository-missing",
    weight: "warning",
    says: ["does not find the repository", "do not find the repository"],
    advice: "A primary archives nothing without it. All nodes need the same mount or S3 endpoint.",
  }),
  trialRule("locked", {
    name: "backup-key-unfit",
    weight: "warning",
    says: ["cannot open the repository", "cannot open the repository"],
    advice: "Copy the repository's key over `backup-key-file` before the next start or failover.",
  }),
  trialRule("unwritable", {
    name: "backup-unwritable",
    weight: "warning",
    says: ["cannot write to the repository", "cannot write to the repository"],
    advice: "Give dkv the right to write there, and make room. It tries again by itself.",
  }),
  trialRule("unreachable", {
    name: "backup-unreachable",
    weight: "warning",
    says: ["does not reach the repository", "do not reach the repository"],
    advice: "Check the mount and its server, or the S3 server and its keys.",
  }),
  {
    ...DIFFERS,
    find(observation) {
      const nodes = countedNodes(observation).filter(isAnswering);
      const placed = nodes.filter(({ info }) => info.has("backup_to"));
      const model = placed.find(({ role }) => role === "writer") ?? placed[0];
      if (model === undefined) return [];
      const rule = { ...DIFFERS, finds: (node: AnsweringNode) => differenceOf(node, model) };
      const subjects = nodes.map((node) => [node.address, node] as const);
      return wordsFor(rule, "Node", subjects, observation);
    },
  },
  archiverRule("backup_lacks_base", {
    name: "backup-lacks-base",
    weight: "warning",
    comesWithChange: true,
    says: ["has no base for its newest writes", "have no base for their newest writes"],
    advice: "A restore lacks them until the next base is whole. Wait, or raise `backup-rate`.",
  }),
];
