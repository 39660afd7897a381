use catga_fuzz::Choices;

use super::claims::ClaimRules;
use super::jwt::Jwt;
use super::key_set::KeySet;
use super::tests::{SIGNED, key_set};

#[test]
fn a_changed_token_is_never_accepted() {
    catga_fuzz::target!(300, 64, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let tokens: Vec<_> = SIGNED.valid.values().collect();
        let token = *choices.one_of(&tokens);
        let mut changed = token.clone().into_bytes();
        choices.change(&mut changed);
        let changed = String::from_utf8_lossy(&changed);
        if let Ok(jwt) = Jwt::parse(&changed) {
            let rules = ClaimRules::new("https://login.example/{tenantid}", "shop");
            _ = (rules.issuers.check(&jwt.claims), rules.check_audience(&jwt.claims));
            _ = (super::kind::check(&jwt, None, &[]), rules.caller(&jwt.claims, 0));
            assert_eq!(key_set().verify(&jwt).is_ok(), changed == **token, "{changed}");
        }
    });
}

#[test]
fn a_changed_key_set_verifies_no_forged_token() {
    catga_fuzz::target!(300, 64, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let mut changed = SIGNED.jwks.to_string().into_bytes();
        choices.change(&mut changed);
        let tokens: Vec<_> = SIGNED.valid.values().collect();
        let mut jwt = Jwt::parse(choices.one_of(&tokens).as_str()).expect("it is valid");
        jwt.signed = &jwt.signed[1..];
        assert!(KeySet::parse(&changed).and_then(|keys| keys.verify(&jwt)).is_err());
    });
}
