export default {
  // `tree` builds elements without `innerHTML`, which the content policy forbids.
  compilerOptions: { runes: true, fragments: 'tree', discloseVersion: false },
};
