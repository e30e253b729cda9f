import type { ComponentType } from 'react';
import type { View } from './location';

export type Page = ComponentType<{ params: URLSearchParams }>;

interface Entry {
  title: string;
  load: () => Promise<{ default: Page }>;
  /** The view also works for an administrator who has not selected a tenant. */
  withoutTenant?: boolean;
}

/** The main navigation, by URL path. */
export const views: Record<View, Entry> = {
  explore: { title: 'Explore', load: () => import('./explore/view') },
  query: { title: 'PromQL', load: () => import('./query/view') },
  sql: { title: 'SQL', load: () => import('./sql/view') },
  alerts: { title: 'Alerts', load: () => import('./alerts/view') },
  status: { title: 'Status', load: () => import('./status/view'), withoutTenant: true },
};
