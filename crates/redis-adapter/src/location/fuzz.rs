use catga_fuzz::Choices;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::Location;

#[test]
fn an_address_is_read_as_it_was_written_and_errors_hide_its_password() {
    catga_fuzz::target!(5_000, 128, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let (user, password) = (choices.text(8), format!("{}hidden", choices.text(8)));
        let host = *choices.one_of(&["cache", "10.0.0.1", "[fd00::1]"]);
        let (port, database) = (1 + choices.below(65_535), 1 + choices.below(15));
        let encode = |text| utf8_percent_encode(text, NON_ALPHANUMERIC);
        let url =
            format!("redis://{}:{}@{host}:{port}/{database}", encode(&user), encode(&password));
        let read = Location::parse(&url).expect("a valid URL");
        assert_eq!(read.to_string(), format!("{host}:{port}/{database}"));
        assert_eq!(
            (read.login.user.unwrap_or_default(), read.login.password),
            (user, Some(password))
        );

        let options = format!("{host}:{port},password=hidden,ssl=true");
        let sentinels = format!("redis+sentinel://{host}:{port},b/shop?sentinelPassword=hidden");
        let mut changed = choices.one_of(&[url, options, sentinels]).clone().into_bytes();
        choices.change(&mut changed);
        match Location::parse(&String::from_utf8_lossy(&changed)) {
            Ok(read) => assert!(read.addresses.iter().all(|it| !it.host.is_empty() && it.port > 0)),
            Err(why) => assert!(!why.contains("hidden"), "{why}"),
        }
    });
}
