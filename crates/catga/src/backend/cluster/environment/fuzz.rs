use std::collections::BTreeMap;

use catga_config::SETTINGS;
use catga_fuzz::{Choices, CountingAllocator, allocated};

use super::super::Cluster;
use super::super::member_address::MemberAddress;

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

const VARIABLES: [(&str, &str); 11] = [
    ("CLUSTER_MEMBERS", "http://node1:5001,http://node2:5001, http://[::1]:5003"),
    ("CLUSTER_MEMBERS", "http://localhost:5001,http://localhost:5002"),
    ("CLUSTER_ID", "shop"),
    ("NODE_ID", "node2"),
    ("PORT", "5001"),
    ("BIND", "0.0.0.0"),
    ("DATA_DIR", "data"),
    ("CLUSTER_ADDRESS", "http://node2:5001"),
    ("CLUSTER_SECRET", "0x5e-c4-e7_9zQ!x7w6v5u4"),
    ("CLUSTER_TLS_CA", "ca.pem"),
    ("CLUSTER_TLS_KEY", "key.pem"),
];

fn mutated(choices: &mut Choices<'_>, good: &str) -> String {
    let mut bytes = good.as_bytes().to_vec();
    if choices.flip() {
        choices.change(&mut bytes);
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

/// Returns true for characters that are trimmed from values.
fn is_trimmed(char: char) -> bool {
    char.is_whitespace() || char == '\u{feff}'
}

#[test]
fn an_environment_is_parsed_or_its_errors_name_the_variables() {
    catga_fuzz::target!(4_000, 512, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let mut variables = BTreeMap::new();
        for _ in 0..choices.below(9) {
            let (name, good) = *choices.one_of(&VARIABLES);
            variables.insert(name, mutated(&mut choices, good));
        }
        let settings = SETTINGS.read(&variables.clone().into_iter().collect());
        let cluster = match Cluster::from_settings(&settings) {
            Ok(cluster) => cluster,
            Err(error) => {
                let text = error.to_string();
                let is_named = VARIABLES.iter().any(|(name, _)| text.contains(name));
                assert!(is_named || text.contains("CLUSTER_TLS_CERT"), "{text}");
                let secret = variables.get("CLUSTER_SECRET");
                let is_unique = |it: &String| {
                    variables
                        .values()
                        .filter(|other| other.contains(it.trim_matches(is_trimmed)))
                        .count()
                        == 1
                };
                let secret = secret.filter(|it| it.len() >= 8 && is_unique(it));
                assert!(secret.is_none_or(|it| !text.contains(it)), "{text}");
                return;
            }
        };
        assert!(variables.contains_key("CLUSTER_MEMBERS"));
        for name in ["PORT", "BIND"] {
            let value = variables.get(name).map(|value| value.trim_matches(is_trimmed));
            let is_good = |value: &str| match name {
                "PORT" => value.parse::<u16>().is_ok(),
                _ => value.trim_matches(['[', ']']).parse::<std::net::IpAddr>().is_ok(),
            };
            assert!(
                value.is_none_or(|value| value.is_empty() || is_good(value)),
                "{name}: {value:?}"
            );
        }
        let mut faults = Vec::new();
        let members = cluster.members(&mut faults);
        if let Some(own) = cluster.own_address(&members, &mut faults) {
            let at = cluster.listening(&own).address;
            assert!(variables.contains_key("PORT") || at.port() == own.port(), "{at} {own}");
        }
        assert!(!format!("{cluster:?}").contains("0x5e-c4-e7_9zQ!x7w6v5u4"));
    });
}

#[test]
fn parsed_member_addresses_round_trip() {
    catga_fuzz::target!(10_000, 128, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let all =
            ["http://node1:5001", "node1:5001", "[::1]:80", "https://node1:1", " http://a:1/ "];
        let good = *choices.one_of(&all);
        let mut text = mutated(&mut choices, good);
        text.push_str(&choices.text(4));
        let (read, took) = allocated(|| MemberAddress::parse(&text));
        assert!(took.total <= text.len(), "{took:?}");
        match read {
            Ok(read) => {
                let written = read.to_string();
                assert_eq!(MemberAddress::parse(&written).as_ref(), Ok(&read));
                assert!(read.port() > 0 && !read.host().is_empty());
                assert!(!written.chars().any(|c| c.is_whitespace() || c.is_control()), "{written}");
                let _ = read.loopback();
            }
            Err(why) => assert!(why.contains("must") || why.contains("http"), "{why}"),
        }
    });
}
