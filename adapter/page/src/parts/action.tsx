import { useAction } from '../api/action';
import { post } from '../api/client';

interface Props {
  path: string;
  name: string;
  params?: Record<string, string>;
  question?: string;
}

/** ActionButton starts a maintenance task and says how it went. With a question, it asks for confirmation first. */
export function ActionButton({ path, name, params = {}, question }: Props) {
  const action = useAction(async () => void (await post(path, params)), ['api/v1/status/compactor', 'api/v1/admin/deletes']);
  return (
    <>
      <button type="button" disabled={action.pending} onClick={() => (!question || window.confirm(question)) && action.run()}>
        {action.pending ? `${name}…` : action.done ? `${name} ✓` : name}
      </button>
      {action.error && <span className="bad-text" role="alert">{action.error.message}</span>}
    </>
  );
}
