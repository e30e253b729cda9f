import { get } from '../api/read';

/** Receipt is a delete: what it hides, and how much of it is removed for good. */
export interface Receipt {
  id: string;
  state: string;
  matchers: string;
  start: string | null;
  end: string | null;
  created: string;
  rows_hidden: number;
  rows_purged: number;
  files_rewritten: number;
}

interface File {
  rows: number;
  bytes: number;
}

export interface Job {
  kind: string;
  tenant: string;
  partition: string;
  rows: string;
  level: number;
  unit: string;
  why: string;
  inputs: File[];
  outputs: File[];
  began: string;
  seconds: number;
  result: string;
  error?: string;
  duplicates: number;
  hidden: number;
  dropped: number;
  aggregated: number;
}

/** What /api/v1/status/compactor says. */
export interface CompactorStatus {
  node: string;
  catalog_version: number;
  levels: { level: number; rows: string; files: number; bytes: number; row_count: number }[];
  backlog: { jobs: number; bytes: number };
  running: Job[];
  recent: Job[];
  size_limits?: SizeLimit[];
  retention: { tenant: string; rule: string; keep: string; cutoff: string | null; hidden_until: string | null }[];
  pending_changes?: PendingChange[];
  history?: { tenant: string; oldest: string | null }[];
  tombstones: Receipt[];
  quarantined: { name: string; what: string; found: string }[];
  last_success: Record<string, string>;
  write_amplification: number;
}

export const compactorPath = 'api/v1/status/compactor';

export const compactorStatus = () => get<CompactorStatus>(compactorPath);

/** SizeLimit is the size limit of a tenant, or of the store if tenant is empty. */
export interface SizeLimit {
  tenant: string;
  limit_bytes: number;
  used_bytes: number;
  garbage_bytes: number;
  waits_until?: string;
}

/** PendingChange is a retention change of a tenant, or of the store's limit if tenant is empty. One edit has one ID. */
export interface PendingChange {
  id: string;
  tenant: string;
  state: 'waiting' | 'held';
  from: string;
  to: string;
  bytes: number;
  share: number;
  expires_nothing?: boolean;
  /** With either of these, no setting has changed, but the node's clock may have jumped. */
  clock?: boolean;
  expiry_held?: boolean;
  applies_at: string | null;
  confirm: string;
}
