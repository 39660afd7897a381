import { href, path, t } from '../../lib';
import type { SagaName } from './run';

/** The page of a saga's run. */
export function sagaLink(
  {
    command,
    key,
    principal,
  }: Omit<SagaName, 'principal'> & { principal?: string | null | undefined },
  step?: number,
): string {
  return href(['sagas', 'run'], {
    command,
    key,
    principal: principal ?? undefined,
    step: step?.toString(),
  });
}

/** A key as text. An empty one would leave nothing to click. */
export function shownKey(key: string): string {
  return key || t('sagas.emptyKey');
}

/** The route of a saga, which takes the key as a parameter. */
export function sagaPath({ command }: SagaName): string {
  return path`/cluster/sagas/${command}/-`;
}

/** The command line of an `action` on one saga. */
export function terminal(
  action: string,
  saga: SagaName & { version: number },
  ...options: string[]
) {
  const principal = saga.principal ? [`--principal=${saga.principal}`] : [];
  return {
    args: ['sagas', action, ...principal, `--version=${saga.version}`, ...options],
    operands: [saga.command, saga.key],
  };
}
