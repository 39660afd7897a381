import { hasText, href, t, tOr, type Params, type Schemas } from '../../lib';

export const ADVICE_PATH = '/cluster/advice';

export type AdviceList = Schemas['CatgaAdviceList'];
export type Advice = Schemas['CatgaAdvice'];

/** The texts of an advice. One that this build does not know keeps the node's sentence. */
export function describeAdvice(advice: Advice): {
  title: string;
  detail: string;
  href: string;
  action: string;
} {
  const params = advice.parameters as Params;
  const key = `performance.advice.${advice.code}`;
  const variant = variantOf(advice.code, params);
  const text = (part: string) =>
    [`${key}.${variant}.${part}`, `${key}.${part}`].find(hasText) ?? key;
  return {
    title: tOr(text('title'), params, advice.message),
    detail: tOr(text('detail'), params, ''),
    href: href(['performance']),
    action: t('performance.open'),
  };
}

function variantOf(code: string, { name, category, view, kind }: Params): string {
  if (code === 'hot-stream' && view != null) return 'view';
  if (code === 'hot-stream')
    return (category == null ? 'tag' : 'stream') + (name == null ? 'Unnamed' : '');
  if (code === 'slow-view') return view == null ? 'unnamed' : '';
  return kind === 'projection' ? 'fold' : '';
}
