import { ApiError } from '../api/client';
import { useAnswer } from '../api/use';
import { whole } from '../format/number';
import type { Zone } from '../format/time';
import { Empty, Failure, Loading, Notes } from '../parts/state';
import { type SQLAnswer, ask, mostRows } from './answer';
import { SQLPlan, isPlan } from './plan';
import { ResultTable } from './result';

// Other statements run again for a link, a reconnect, a download, another tab or another zone. A repeated DELETE
// would remove the samples that were written in between, so only Run sends one, and rendering just awaits its result.

/** mayDelete is true for every DELETE, and for the rare statement that has one in a string or comment. */
export const mayDelete = (statement: string) => /\bdelete\b(?!['"])\W*(from\b|--|\/\*)/i.test(statement);

export interface Deletion {
  statement: string;
  result: Promise<SQLAnswer | Error>;
}

export const sendDeletion = (statement: string, zone: Zone): Deletion => ({ statement, result: ask(statement, zone).catch((e: Error) => e) });

/** DeletionResult shows the outcome of a deletion, if it has been sent. */
export function DeletionResult({ deletion }: { deletion?: Deletion }) {
  const { data: answer, loading } = useAnswer(async () => deletion?.result, [deletion]);
  if (!deletion) return <Empty>This statement may delete samples. Check it, and its time zone, before you press Run.</Empty>;
  if (loading || !answer) return <Loading what="Running" />;
  const rejected = answer instanceof ApiError && answer.status >= 400 && answer.status < 500;
  if (rejected) return <Failure error={answer} />;
  if (answer instanceof Error) return <><Failure error={answer} /><p className="note warn">The delete may have been applied. Check Status &gt; Deletes before you run it again.</p></>;
  return (
    <div className="answer">
      <Notes texts={answer.warnings} />
      {answer.more && <p className="note warn">Only the first {whole(mostRows)} rows are shown.</p>}
      {isPlan(answer) ? <SQLPlan answer={answer} /> : <ResultTable answer={answer} />}
    </div>
  );
}
