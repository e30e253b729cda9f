import { useRead } from '../api/read';
import { useSession } from '../api/session';
import { count } from '../format/number';
import { address } from '../location';
import { Failure } from '../parts/state';
import { Time } from '../parts/time';
import { compactorStatus } from './compactor';

export const pendingMetric = 'herringbone_compactor_pending_retention_changes';

const refresh = 15_000;

/** One edit can change thousands of tenants. The Compaction section lists them all. */
const maxChanges = 3;

export function PendingRetention() {
  const { multiTenancy } = useSession();
  const { data: status, error } = useRead(compactorStatus(), { refresh });
  if (error) return <Failure error={error} />;
  const changes = status?.pending_changes ?? [];
  if (changes.length === 0) return null;
  return (
    <section className="note warn" aria-label="Pending retention changes">
      {changes.slice(0, maxChanges).map((c) => (
        <p key={`${c.id} ${c.tenant}`}>
          The change to <b>{c.to}</b>{multiTenancy && c.tenant && ` for tenant ${c.tenant}`} applies to the files {c.applies_at ? <>at <Time at={c.applies_at} /></> : 'when you confirm it'}.
        </p>
      ))}
      <a href={address('status', new URLSearchParams({ show: 'compaction' }))}>Review {count(changes.length, 'pending change')}</a>
    </section>
  );
}
