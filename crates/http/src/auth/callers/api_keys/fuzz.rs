use catga_fuzz::Choices;

use super::file::{entry, parse};
use crate::Principal;

#[test]
fn a_file_of_keys_has_the_added_callers_or_only_valid_ones() {
    catga_fuzz::target!(2_000, 256, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let mut caller = Principal::new(choices.text(12)).with_grants([choices.text(12)]);
        caller.tenant = choices.flip().then(|| choices.text(12).into());
        let hash = [choices.byte(); 32];
        let text = format!("# keys{}", entry(&caller, &hash));
        match (parse(&text), caller.check()) {
            (Ok(keys), Ok(())) => assert_eq!(keys, [(hash, caller)].into(), "{text}"),
            (Err(error), Err(why)) => assert!(error.ends_with(&why), "{error}"),
            differing => panic!("{text}: {differing:?}"),
        }
        let mut changed = text.into_bytes();
        choices.change(&mut changed);
        match parse(&String::from_utf8_lossy(&changed)) {
            Ok(keys) => assert!(keys.values().all(|caller| caller.check().is_ok())),
            Err(error) => assert!(error.starts_with("line ") || error.starts_with("the key of ")),
        }
    });
}
