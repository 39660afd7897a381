use catga_config::SETTINGS;
use catga_fuzz::Choices;

use super::{address, endpoint};
use crate::{AdminToken, ServeError};

fn changed(choices: &mut Choices<'_>, good: &str) -> String {
    let mut bytes = good.as_bytes().to_vec();
    choices.change(&mut bytes);
    String::from_utf8_lossy(&bytes).into_owned()
}

fn trimmed(value: &str) -> &str {
    value.trim_matches(|c: char| c.is_whitespace() || c == '\u{feff}')
}

#[test]
fn an_environment_gives_an_address_or_names_the_invalid_variable() {
    catga_fuzz::target!(10_000, 128, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let port = choices.flip().then(|| changed(&mut choices, "5001"));
        let good = *choices.one_of(&["127.0.0.1", "::1", "0.0.0.0", "localhost"]);
        let bind = choices.flip().then(|| changed(&mut choices, good));
        let given = [("PORT", &port), ("BIND", &bind)];
        let given = given.into_iter().filter_map(|(name, value)| Some((name, value.as_ref()?)));
        match address(&SETTINGS.http.read(&given.collect())) {
            Ok(address) => {
                let port = port.as_deref().map(trimmed).filter(|port| !port.is_empty());
                assert_eq!(port.map_or(Ok(5001), str::parse), Ok(address.port()));
                assert!(endpoint("http", address).starts_with("http://"));
            }
            Err(ServeError::Environment { name, value, .. }) => {
                let wrong = if name == "PORT" { &port } else { &bind };
                assert_eq!(wrong.as_deref().map(trimmed), Some(&*value));
            }
            Err(other) => panic!("{other}"),
        }
        // An error must not reveal the token.
        let token = changed(&mut choices, "0x5e-c4-e7_9zQ!x7w6v5u4");
        if let Err(error) = AdminToken::new(&token) {
            assert!(token.len() < 8 || !error.to_string().contains(&token), "{error}");
        }
    });
}
