/** `npm run guard`: copies ZooKeeper's guard script into the files that are installed without it. */

const deployed = (name: string) => Bun.file(new URL(`../deploy/${name}`, import.meta.url));
const guard = await deployed("helm/dkv/files/zookeeper-guard.sh").text();
/** A copy runs from the guard's first comment to the line before this one. */
const END =
  "# End of the copy of deploy/helm/dkv/files/zookeeper-guard.sh, which `npm run guard` writes.";
const COPY = /^( *)# guard [\s\S]*?^ *# End of the copy .*$/m;

for (const name of ["debian/zookeeper", "kubernetes/zookeeper.yaml"]) {
  const file = deployed(name);
  const text = await file.text();
  if (!COPY.test(text))
    throw new Error(`deploy/${name} has no copy of the guard: restore its first and last comment`);
  await file.write(
    text.replace(COPY, (_, indent: string) => `${guard}${END}`.replace(/^(?=.)/gm, indent)),
  );
}
