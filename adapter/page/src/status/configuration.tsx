import { useSession } from '../api/session';
import { get, useRead } from '../api/read';
import { Failure, Loading } from '../parts/state';
import { buildInfo, defaultTenant } from './self';

type Texts = Record<string, string>;

export function Configuration() {
  const session = useSession();
  const reads = [useRead(get<{ yaml: string }>('api/v1/status/config')), useRead(get<Texts>('api/v1/status/flags')), useRead(buildInfo(undefined, defaultTenant(session)))] as const;
  const error = reads.find((r) => r.error)?.error;
  if (error) return <Failure error={error} />;
  const [{ data: config }, { data: flags }, { data: build }] = reads;
  if (!config || !flags || !build) return <Loading />;
  return (
    <div className="columns-wide">
      <section className="panel">
        <h2>Active configuration</h2>
        <pre className="text" tabIndex={0}>{config.yaml}</pre>
      </section>
      <div className="stack">
        <Pairs title="Command-line flags" of={flags} />
        <Pairs title="Build information" of={build} />
      </div>
    </div>
  );
}

function Pairs({ title, of }: { title: string; of: Record<string, unknown> }) {
  return (
    <section className="panel">
      <h2>{title}</h2>
      <table className="pairs">
        <tbody>{Object.entries(of).map(([name, value]) => <tr key={name}><th scope="row">{name}</th><td>{(typeof value === 'string' ? value : JSON.stringify(value)) || '–'}</td></tr>)}</tbody>
      </table>
    </section>
  );
}
