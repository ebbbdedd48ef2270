/** Implements gRPC's health checks, which Kubernetes and load-balancing clients use. */

import type { TypeOf } from '../../lib/codec/schema.ts';
import { EtcdError } from '../../net/grpc/etcd-errors.ts';
import { HealthCheckRequest, HealthCheckResponse } from '../../net/grpc/etcd-messages.ts';
import { type NodeService, type Reply, type Request as NodeRequest, hasStopped } from '../../net/protocol.ts';
import { type Context, type Input, type Output, respond, unary } from './context.ts';

type Response = TypeOf<typeof HealthCheckResponse>;
type ProbeKind = Extract<NodeRequest['kind'], 'ready' | 'status'>;
type Request = TypeOf<typeof HealthCheckRequest>;
type Listener = (status: Response['status']) => void;

/** How often the node is checked while a client watches. */
const POLL_MS = 1000;
const UNKNOWN_SERVICE = new EtcdError('notFound', 'unknown service');

/**
 * Maps each service name to the request that checks it. etcd supports only the empty name. `liveness` checks only the
 * node itself, not the cluster. Kubernetes restarts a pod that is not live, and a restart would not help a node that is
 * waiting for its peers.
 */
const SERVICES: ReadonlyMap<string, ProbeKind> = new Map([
  ['', 'ready'],
  ['readiness', 'ready'],
  ['liveness', 'status'],
]);

/** Implements the service `grpc.health.v1.Health`. */
export const Health = {
  Check: unary(HealthCheckRequest, HealthCheckResponse, (context, { service }, output) => {
    const probe = SERVICES.get(service);
    if (probe === undefined) throw UNKNOWN_SERVICE;
    checkHealth(context.service, probe, (status) => respond(output, { status }));
  }),
  Watch: {
    request: HealthCheckRequest,
    response: HealthCheckResponse,
    isStream: true,
    open(context: Context, output: Output<Response>): Input<Request> {
      let stop: (() => void) | undefined;
      return {
        receive({ service }): void {
          if (stop !== undefined) return;
          stop = () => undefined;
          const probe = SERVICES.get(service);
          // gRPC specifies that the call stays open: the service may appear later.
          if (probe === undefined) output.send({ status: 'SERVICE_UNKNOWN' });
          else stop = getMonitor(context.service, probe).listen((status) => output.send({ status }));
        },
        close: (): void => stop?.(),
      };
    },
  },
};

function checkHealth(service: NodeService, kind: ProbeKind, listener: Listener): void {
  service.submit({ kind }, { forward: true }, (reply) =>
    listener(findHealthProblem(reply) === undefined ? 'SERVING' : 'NOT_SERVING'),
  );
}

/** Returns the reason why the node is not live or not ready, or undefined if the reply shows no problem. */
export function findHealthProblem(reply: Reply): string | undefined {
  if (reply.kind === 'error') return reply.message;
  if (reply.kind !== 'status' || !hasStopped(reply.status.storage)) return undefined;
  return reply.status.problems[0] ?? 'It has stopped';
}

/**
 * Checks a node at intervals while there are listeners, and notifies them of changes. All listeners share each check.
 */
class HealthMonitor {
  readonly #service: NodeService;
  readonly #probe: ProbeKind;
  /** Maps each listener to the last status that it received. */
  readonly #listeners: Map<Listener, Response['status'] | undefined> = new Map();
  #timer: NodeJS.Timeout | undefined;

  constructor(service: NodeService, probe: ProbeKind) {
    this.#service = service;
    this.#probe = probe;
  }

  /** Adds a listener, and returns a function that removes it. */
  listen(listener: Listener): () => void {
    this.#listeners.set(listener, undefined);
    this.#timer ??= setInterval(() => this.#poll(), POLL_MS).unref();
    this.#poll();
    return () => {
      this.#listeners.delete(listener);
      if (this.#listeners.size > 0) return;
      clearInterval(this.#timer);
      this.#timer = undefined;
    };
  }

  #poll(): void {
    checkHealth(this.#service, this.#probe, (status) => {
      for (const [listener, lastStatus] of this.#listeners) {
        if (lastStatus === status) continue;
        this.#listeners.set(listener, status);
        listener(status);
      }
    });
  }
}

const monitors: WeakMap<NodeService, Map<ProbeKind, HealthMonitor>> = new WeakMap();

function getMonitor(service: NodeService, probe: ProbeKind): HealthMonitor {
  const monitorsByProbe = monitors.get(service) ?? new Map<ProbeKind, HealthMonitor>();
  monitors.set(service, monitorsByProbe);
  const monitor = monitorsByProbe.get(probe) ?? new HealthMonitor(service, probe);
  monitorsByProbe.set(probe, monitor);
  return monitor;
}
