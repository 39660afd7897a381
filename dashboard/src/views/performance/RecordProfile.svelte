<script lang="ts">
  import { change, format, t, type Resource, type Schemas } from '../../lib';
  import { Action, Choice } from '../../ui';

  let { profile, primary }: { profile: Resource<Schemas['CatgaLastProfile']>; primary?: boolean } =
    $props();
  let seconds = $state(10);
  const options = [5, 10, 30].map((value) => ({ value, label: format.duration(value * 1000) }));
</script>

<Action
  label={t('performance.record')}
  title={t('performance.record.title')}
  icon="play"
  {primary}
  disabled={profile.data?.profile?.isRunning}
  args={['performance', 'profile', `--seconds=${seconds}`]}
  jobs={() => [() => change('POST', '/cluster/profile', { seconds })]}
  ondone={profile.refresh}
>
  <div class="stack">
    <p>{t('performance.record.text')}</p>
    <Choice
      label={t('performance.record.length')}
      {options}
      value={seconds}
      onchange={(value) => (seconds = value)}
    />
  </div>
</Action>
