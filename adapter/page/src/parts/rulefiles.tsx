import { useSession } from '../api/session';

const consequences = {
  stale: 'This node uses its last valid set of rule files.',
  missing: 'This node has no valid set, so it evaluates no rules from files.',
};

/** RuleFileError shows why the node could not load its rule files, if that is the case. */
export function RuleFileError() {
  const { ruleFiles } = useSession();
  if (!ruleFiles) return null;
  return (
    <div className="note bad" role="alert">
      <p><b>A rule file is invalid.</b> {consequences[ruleFiles.state]} A corrected file is loaded automatically.</p>
      <code>{ruleFiles.error}</code>
    </div>
  );
}
