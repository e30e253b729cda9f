import { useEffect, useRef, useState } from 'react';

/** Text is what an editor is to show; each new object replaces what was typed. */
export interface Text {
  text: string;
}

export interface Draft {
  shown: Text;
  /** change notes what was typed, without drawing anything anew. */
  change: (text: string) => void;
  /** read returns the text in the editor. */
  read: () => string;
  /** replace changes the text in the editor without running it. */
  replace: (text: string) => void;
  /** take returns what is to be run: the draft, or another text that takes its place. */
  take: (text?: string) => string;
}

/**
 * useDraft keeps what is typed apart from what was run. An address that changes
 * otherwise, as by the back button, replaces the draft; running it does not, so
 * that nothing is lost that was typed meanwhile.
 */
export function useDraft(committed: string): Draft {
  const [shown, setShown] = useState<Text>({ text: committed });
  const draft = useRef(committed);
  const ran = useRef(committed);
  const replace = (text: string) => {
    draft.current = text;
    setShown({ text });
  };
  useEffect(() => {
    if (committed === ran.current) return;
    ran.current = committed;
    replace(committed);
  }, [committed]);
  return {
    shown,
    change: (text) => (draft.current = text),
    read: () => draft.current,
    replace,
    take: (text) => {
      if (text !== undefined) replace(text);
      return (ran.current = draft.current);
    },
  };
}
