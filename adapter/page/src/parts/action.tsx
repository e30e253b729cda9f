import { useAction } from '../api/action';
import { post } from '../api/client';

/** ActionButton starts a maintenance task that needs no confirmation, and says how it went. */
export function ActionButton({ path, name }: { path: string; name: string }) {
  const action = useAction(async () => void (await post(path)), ['api/v1/status/compactor', 'api/v1/admin/deletes']);
  return (
    <>
      <button type="button" disabled={action.pending} onClick={() => action.run()}>
        {action.pending ? `${name}…` : action.done ? `${name} ✓` : name}
      </button>
      {action.error && <span className="bad-text" role="alert">{action.error.message}</span>}
    </>
  );
}
