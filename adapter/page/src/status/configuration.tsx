import { data } from '../api/client';
import { useSession } from '../api/session';
import { useAnswer } from '../api/use';
import { Failure, Loading } from '../parts/state';
import { buildInfo } from './self';

type Texts = Record<string, string>;

export function Configuration() {
  const session = useSession();
  const asked = useAnswer((signal) => {
    const get = <T,>(what: string) => data<T>(`api/v1/status/${what}`, {}, { signal });
    return Promise.all([get<{ yaml: string }>('config'), get<Texts>('flags'), buildInfo(session, signal)]);
  }, []);
  if (asked.error) return <Failure error={asked.error} />;
  if (!asked.data) return <Loading />;
  const [config, flags, build] = asked.data;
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
