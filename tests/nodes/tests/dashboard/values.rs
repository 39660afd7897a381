//! Operators see the values that the program has, whatever their types and formats are.

use std::collections::{BTreeMap, HashSet};

use catga::formats::{DecodeError, EncodeError, Format};
use catga::http::Routes;
use catga::prelude::*;
use catga_runtime::{payload_json, payload_json_in};
use catga_testkit::run;
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::fixture::Site;

/// As `catga::Json`, which needs a feature.
struct Json;

impl Format for Json {
    const NAME: &'static str = "json";

    fn encode<T: Serialize + ?Sized>(value: &T, out: &mut Vec<u8>) -> Result<(), EncodeError> {
        serde_json::to_writer(out, value).map_err(EncodeError::new)
    }

    fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
        serde_json::from_slice(bytes).map_err(DecodeError::new)
    }
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "team.rotate", reply = u32)]
struct Rotate {
    team: u64,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "team.count", reply = u32, format = Json)]
struct Count {
    members: u32,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "team.check", reply = u32, format = Json)]
struct Check {
    members: u32,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "team.rotated", stream = Team, key = team)]
struct Rotated {
    team: u64,
    price: f32,
}

#[derive(Clone, Serialize)]
enum Shift {
    Off,
    Day(u8),
    Between(u8, u8),
    Night { hours: u8 },
}

#[derive(Clone, Serialize)]
struct Team {
    members: HashSet<u32>,
    turns: Vec<char>,
    wei: (u128, i128),
    prices: [f32; 3],
    shifts: BTreeMap<(u8, u8), Shift>,
}

impl Default for Team {
    fn default() -> Self {
        let shifts = [Shift::Off, Shift::Day(1), Shift::Between(1, 2), Shift::Night { hours: 8 }];
        Self {
            members: (0..20).collect(),
            turns: vec!['a', 'b'],
            wei: (u128::MAX, -1),
            prices: [0.0, f32::INFINITY, f32::NAN],
            shifts: (0..4).map(|day| (1, day)).zip(shifts).collect(),
        }
    }
}

#[aggregate(name = "team")]
impl Team {
    fn rotated(&mut self, event: &Rotated) {
        self.turns.reverse();
        self.prices[0] = event.price;
    }
}

struct Teams;

#[service]
impl Teams {
    async fn rotate(&self, cmd: Rotate, tx: &mut Tx) -> Answer<u32> {
        tx.append(Rotated { team: cmd.team, price: 19.99 });
        Ok(55)
    }

    async fn count(&self, cmd: Count, _tx: &mut Tx) -> Answer<u32> {
        Ok(cmd.members)
    }

    /// Each of its results is the byte `7`.
    async fn check(&self, cmd: Check, saga: &Saga) -> Answer<u32> {
        saga.send(Rotate { team: 1 }).await?;
        saga.run("call", || async { Answer::<u32>::Ok(55) }).await?;
        let members = saga.send(Count { members: cmd.members }).await?;
        Ok(members)
    }
}

#[test]
fn states_keep_their_values_and_sets_have_no_order() {
    run(1, async |host| {
        let routes = Routes::new("Teams").history::<Team>();
        let site = Site::one(&host, Catga::builder().service(|_| Teams), routes).await;
        for _ in 0..2 {
            site.nodes[0].send(Rotate { team: 1 }).await.expect("rotated");
        }
        let past = site[0].json("/cluster/history/state?stream=team/1").await;
        let expected = json!({
            "members": Vec::from_iter(0..20),
            "turns": ["a", "b"],
            "wei": [u128::MAX.to_string(), -1],
            "prices": [19.99, "inf", "NaN"],
            "shifts": {
                "[1,0]": "Off",
                "[1,1]": {"Day": 1},
                "[1,2]": {"Between": [1, 2]},
                "[1,3]": {"Night": {"hours": 8}},
            },
        });
        assert_eq!(past["state"], expected);
        let difference = site[0].json("/cluster/history/diff?stream=team/1").await;
        let reordered = json!([
            {"path": "/turns/0", "before": "b", "after": "a"},
            {"path": "/turns/1", "before": "a", "after": "b"},
        ]);
        assert_eq!(difference["changes"], reordered);
        let page = site[0].json("/cluster/history/events?stream=team/1").await;
        assert_eq!(page["events"][0]["data"]["price"], 19.99);
    });
}

#[test]
fn each_result_of_a_saga_is_read_in_its_own_format() {
    run(1, async |host| {
        let builder = Catga::builder().service(|_| Teams);
        let site = Site::one(&host, builder, Routes::new("Teams")).await;
        site.nodes[0].send(Check { members: 7 }).key("k").await.expect("checked");
        let saga = site[0].json("/cluster/sagas/team.check/k").await;
        assert_eq!(saga["answer"]["reply"], 7);
        let replies = [0, 1, 2].map(|step| saga["steps"][step]["result"]["reply"].as_u64());
        assert_eq!(replies, [55, 55, 7].map(Some));
    });
}

#[test]
fn json_payloads_keep_all_digits() {
    let wide =
        br#"[18446744073709551616,-9223372036854775809,7,1.5e3,"\"\\","\"18446744073709551616"]"#;
    let (above, below) = ("18446744073709551616", "-9223372036854775809");
    assert_eq!(payload_json(wide), json!([above, below, 7, 1500.0, "\"\\", format!("\"{above}")]));
    assert_eq!(payload_json(b"42"), 42);
    assert_eq!(payload_json(b"true"), true);
    assert_eq!(payload_json_in(None, b"7"), "55 in MessagePack, or 7 in JSON");
}
