/** The parts of Kubernetes's objects that these tests read. */

export type Texts = Readonly<Record<string, string>>;

export interface KubernetesObject<Spec = unknown> {
  readonly kind: string;
  readonly metadata: {
    readonly name: string;
    readonly namespace: string;
    readonly uid: string;
    readonly labels?: Texts;
    readonly deletionTimestamp?: string;
  };
  readonly spec: Spec;
  readonly data?: Texts;
}

export interface Probe {
  readonly httpGet?: { readonly path: string; readonly port: string; readonly scheme: string };
  readonly exec?: { readonly command: readonly string[] };
}

export interface Container {
  readonly name: string;
  readonly image: string;
  readonly command?: readonly string[];
  readonly args?: readonly string[];
  readonly env?: readonly {
    readonly name: string;
    readonly value?: string;
    readonly valueFrom?: { readonly fieldRef: { readonly fieldPath: string } };
  }[];
  readonly ports?: readonly { readonly name: string; readonly containerPort: number }[];
  readonly volumeMounts: readonly {
    readonly name: string;
    readonly mountPath: string;
    readonly subPath?: string;
    readonly readOnly?: boolean;
  }[];
  readonly readinessProbe?: Probe;
  readonly livenessProbe?: Probe;
  readonly lifecycle?: { readonly preStop: { readonly sleep: { readonly seconds: number } } };
}

interface Files {
  readonly name?: string;
  readonly secretName?: string;
  readonly defaultMode?: number;
  readonly items?: readonly { readonly key: string; readonly path: string }[];
}

export interface FileSource {
  readonly secret?: Files;
  readonly configMap?: Files;
  readonly serviceAccountToken?: { readonly path: string };
}

export interface Volume extends FileSource {
  readonly name: string;
  readonly projected?: { readonly defaultMode: number; readonly sources: readonly FileSource[] };
  readonly persistentVolumeClaim?: { readonly claimName: string };
}

export interface PodSpec {
  readonly nodeName?: string;
  readonly hostname?: string;
  readonly subdomain?: string;
  readonly serviceAccountName: string;
  readonly restartPolicy: string;
  readonly securityContext: { readonly runAsUser: number; readonly runAsGroup: number };
  readonly initContainers?: readonly Container[];
  readonly containers: readonly [Container];
  readonly volumes: readonly Volume[];
}

export type Pod = KubernetesObject<PodSpec>;
export type StatefulSet = KubernetesObject<{
  readonly replicas: number;
  readonly template: { readonly spec: PodSpec };
}>;
export type Service = KubernetesObject<{ readonly clusterIP: string; readonly selector?: Texts }>;

export interface SecretKey {
  readonly name: string;
  readonly key: string;
}

export interface MonitorEndpoint {
  readonly port: string;
  readonly path: string;
  readonly scheme?: string;
  readonly basicAuth: { readonly username: SecretKey; readonly password: SecretKey };
  readonly tlsConfig?: { readonly serverName: string; readonly ca: { readonly secret: SecretKey } };
  readonly relabelings: readonly {
    readonly targetLabel: string;
    readonly replacement?: string;
    readonly sourceLabels?: readonly string[];
  }[];
}
