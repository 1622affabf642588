/** The flags of `steer test-cluster`. */
export interface ClusterOptions {
  /** The number of simulated nodes. Default: 1. */
  nodes?: number;
  /** True to run only the API server: no nodes, controllers or garbage collection. */
  apiOnly?: boolean;
  /** The version of Kubernetes to serve, such as `'1.35'`. Default: the latest. */
  kubernetesVersion?: string;
}

export interface Cluster {
  /** The path of the file with the address and the credentials of the cluster. */
  readonly kubeconfig: string;
  /**
   * Runs `steer` against this cluster, and returns its standard output. If the command fails and `check` is not false,
   * the promise is rejected with the output.
   */
  steer(args: readonly string[], options?: { input?: string; check?: boolean }): Promise<string>;
  /** Stops the cluster, and deletes its kubeconfig. */
  stop(): Promise<void>;
}

/** Starts a test cluster, and returns it when it is ready. It ends at `stop`, or with this process. */
export function startCluster(options?: ClusterOptions): Promise<Cluster>;

/** Returns the path of `steer`: `$STEER`, or the program in the package for this machine. */
export function steerPath(): string;
