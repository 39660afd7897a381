use catga_fuzz::Choices;

use super::Info;
use crate::location::Location;

#[test]
fn a_server_is_accepted_only_with_a_policy_that_keeps_the_journal() {
    catga_fuzz::target!(5_000, 128, |input: &[u8]| {
        let (mut choices, location) =
            (Choices::new(input), Location::parse("cache").expect("valid"));
        let policies = [("noeviction", true), ("volatile-lru", true), ("allkeys-lru", false)];
        let (policy, is_safe) = *choices.one_of(&policies);
        let (version, is_new) =
            *choices.one_of(&[("6.2.16", false), ("7.0.0", true), ("10.0.1", true)]);
        let info = Info(format!(
            "# Server\r\nredis_version:{version}\r\nmaxmemory_policy_x:noeviction\r\nmaxmemory_policy:{policy}\r\n"
        ));
        assert_eq!(info.check_server(&location).is_ok(), is_new);
        assert_eq!(info.check_eviction(&location).is_ok(), is_safe);

        let mut changed = info.0.into_bytes();
        choices.change(&mut changed);
        let info = Info(String::from_utf8_lossy(&changed).into_owned());
        let _ = info.check_server(&location);
        let is_named = |policy| info.0.contains(&format!("maxmemory_policy:{policy}"));
        assert!(
            info.check_eviction(&location).is_err()
                || is_named("noeviction")
                || is_named("volatile-")
        );
    });
}
