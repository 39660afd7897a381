//! The fuzz targets of the parsers of this crate.

use async_nats::ServerAddr;
use catga_fuzz::Choices;
use catga_tape::{Address, InstanceId};
use catga_vocabulary::NodeName;

use crate::NatsOptions;
use crate::calls::wire;
use crate::jetstream::{monitor, reader, version};
use crate::names::{read_address, write_address};
use crate::options::urls;

#[test]
fn urls_are_shown_without_their_password_and_read_back() {
    catga_fuzz::target!(10_000, 64, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let parts =
            ["nats://", "TLS://", "a", "[::1]", ":", "4222", ",", " ", "/", "%", "@", "u:p=w@"];
        let mut text = String::new();
        while !choices.is_over() {
            let other = choices.text(3);
            text += if choices.below(8) == 0 { &other } else { *choices.one_of(&parts) };
        }
        let _ = urls::monitors(&text);
        let options = NatsOptions::new(&text);
        let shown = options.servers.as_ref().map_or_else(Clone::clone, |_| options.to_string());
        assert!(!text.contains("p=w@") || !shown.contains("p=w"), "{shown}");
        if options.servers.is_ok() {
            assert_eq!(NatsOptions::new(&shown).endpoints(), options.endpoints());
            assert!(shown.split(',').all(|url| url.parse::<ServerAddr>().is_ok()), "{shown}");
        }
    });
}

#[test]
fn an_address_is_two_tokens_and_reads_back() {
    catga_fuzz::target!(10_000, 64, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let address =
            Address { life: InstanceId(choices.number()), name: NodeName::new(choices.text(24)) };
        let text = write_address(&address);
        let is_token = |token: &str| {
            !token.is_empty() && !token.contains(['.', '*', '>', ' ', '\t', '\r', '\n'])
        };
        assert!(
            text.split_once('.')
                .is_some_and(|(name, instance)| is_token(name) && is_token(instance))
        );
        let mut bytes = text.clone().into_bytes();
        assert_eq!(read_address(&bytes), Some(address.clone()));
        choices.change(&mut bytes);
        assert_eq!(read_address(&bytes) == Some(address), bytes == text.as_bytes());
    });
}

#[test]
fn texts_of_a_server_are_read_and_changed_ones_do_no_harm() {
    catga_fuzz::target!(10_000, 64, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let (place, count, syncs) = (choices.number(), choices.number(), choices.flip());
        let (before, after) =
            *choices.one_of(&[("", ""), ("_.ACCOUNT.", ""), ("hub.ACCOUNT.", ".more")]);
        let reply = format!("$JS.ACK.{before}CATGA_a_1.name.1.{place}.{count}.1700000000.0{after}");
        assert_eq!(reader::sequences(&reply), Some((place, count)));
        let jetstream = serde_json::json!({ "config": { "sync_always": syncs } });
        let varz =
            format!("HTTP/1.0 200 OK\r\n\r\n{{\"server_name\":\"a\",\"jetstream\":{jetstream}}}");
        assert_eq!(monitor::parse(varz.as_bytes()).map(|settings| settings.syncs), Some(syncs));

        let mut changed =
            choices.one_of(&[reply, varz, "2.12.6-RC.1".to_owned()]).clone().into_bytes();
        choices.change(&mut changed);
        let text = String::from_utf8_lossy(&changed);
        let _ = (reader::sequences(&text), monitor::parse(&changed), version::parse(&text));
    });
}

#[test]
fn the_subjects_of_a_call_name_one_caller() {
    catga_fuzz::target!(10_000, 64, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let [callee, caller] = [(); 2].map(|()| *choices.one_of(&["a", "ab", "a-b", "b"]));
        let name = choices.text(12);
        let subject = wire::subject(callee, caller, &name);
        assert_eq!(wire::read_subject(&subject, callee), Some((caller, &*name)));
        let mut reply = format!("{}.id.1", wire::inbox_prefix(caller, callee)).into_bytes();
        assert!(wire::is_inbox_of(&String::from_utf8_lossy(&reply), caller));
        choices.change(&mut reply);
        let reply = String::from_utf8_lossy(&reply);
        if wire::is_inbox_of(&reply, caller) {
            assert_eq!(reply.split('.').take(2).collect::<Vec<_>>(), ["catga-reply", caller]);
        }
        if let Some((caller, name)) = wire::read_subject(&reply.replace("reply", "call"), callee) {
            assert_eq!(wire::subject(callee, caller, name), reply.replace("reply", "call"));
        }
    });
}

#[test]
fn the_answer_to_a_ping_changes_neither_the_caller_nor_the_name_in_a_subject() {
    catga_fuzz::target!(10_000, 64, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let written = wire::address(choices.number(), choices.number());
        let mut answer = written.clone().into_bytes();
        assert_eq!(wire::read_address(&answer), Some(written));
        choices.change(&mut answer);
        let _ = wire::read_node_subject(&String::from_utf8_lossy(&answer));
        if let Some(address) = wire::read_address(&answer) {
            let subject = wire::node_subject("a", "b", &address, "c.d");
            assert_eq!(subject.split(['.', ' ', '\n']).count(), 5);
            assert_eq!(wire::read_node_subject(&subject), Some(("b", &*address, "c.d".to_owned())));
        }
    });
}
