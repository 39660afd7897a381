<script lang="ts">
  import { Icon } from '../ui';
</script>

<span><Icon name="cat" size={17} /></span>

<style>
  span {
    display: grid;
    flex: none;
    place-items: center;
    width: 30px;
    height: 30px;
    border-radius: 8px;
    background: var(--text);
    color: var(--panel);
  }
</style>
