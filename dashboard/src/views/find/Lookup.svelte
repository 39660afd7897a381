<!-- @component A field that looks up any id. -->
<script lang="ts">
  import { go, href, t } from '../../lib';
  import { Button } from '../../ui';

  let { id = '' }: { id?: string } = $props();

  function onsubmit(event: SubmitEvent) {
    event.preventDefault();
    if (id) go(href(['find'], { q: id }));
  }
</script>

<form class="row" {onsubmit}>
  <input
    bind:value={id}
    aria-label={t('find.label')}
    placeholder={t('find.placeholder')}
    autocomplete="off"
    spellcheck="false"
  />
  <Button type="submit" icon="search">{t('find.submit')}</Button>
</form>

<style>
  input {
    flex: 0 1 560px;
  }
</style>
