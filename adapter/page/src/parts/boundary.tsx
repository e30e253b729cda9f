import { Component, type ReactNode } from 'react';

interface Props {
  children: ReactNode;
}

interface State {
  error?: string;
}

/** Boundary shows the error of a component in its place. Without one, React removes the whole page. It tries again when it gets new children. */
export class Boundary extends Component<Props, State> {
  override state: State = {};

  static getDerivedStateFromError(error: unknown): State {
    return { error: error instanceof Error ? error.message : String(error) };
  }

  override componentDidUpdate(previous: Props, before: State) {
    const hadFailed = before.error !== undefined && this.state.error !== undefined;
    if (hadFailed && previous.children !== this.props.children) this.setState({ error: undefined });
  }

  override render() {
    if (this.state.error === undefined) return this.props.children;
    return <p className="note bad" role="alert">This part of the page could not be displayed: {this.state.error}</p>;
  }
}
