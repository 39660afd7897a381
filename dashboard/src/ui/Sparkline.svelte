<!-- @component A small line from zero to the largest value. A missing value is a gap. -->
<script lang="ts">
  import type { Tone } from '../lib';

  interface Props {
    values: readonly (number | null | undefined)[];
    label: string;
    tone?: Tone;
    width?: number;
  }

  const HEIGHT = 20;

  let { values, label, tone = 'plain', width = 80 }: Props = $props();
  const line = $derived.by(() => {
    const top = Math.max(0, ...values.map((it) => it ?? 0)) || 1;
    const points = values.map((value, at) => {
      if (value == null) return '';
      const x = 1 + (at / Math.max(1, values.length - 1)) * (width - 2);
      const point = `${x.toFixed(1)} ${(HEIGHT - 1 - (value / top) * (HEIGHT - 2)).toFixed(1)}`;
      return values[at - 1] == null ? `M${point}h0` : `L${point}`;
    });
    return points.join('');
  });
</script>

<svg class={tone} {width} height={HEIGHT} role="img" aria-label={label}><path d={line} /></svg>

<style>
  svg {
    fill: none;
    stroke: var(--tone);
    stroke-width: 1.2;
    stroke-linecap: round;
    stroke-linejoin: round;
    vertical-align: middle;
  }
</style>
