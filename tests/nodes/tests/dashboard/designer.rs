//! The Rust of the designer, and the outlines of `#[service]`.
//!
//! The unit tests of the page write `drawn` from `drawings.json`, and `edited.rs` from `outline.json`. Each drawn
//! module has its own tests. After a change, run the Rust tests and then the page's with `UPDATE_DRAWINGS=1`.

mod drawn;
// It has the layout that the page gives it.
#[rustfmt::skip]
mod edited;
mod written;

use std::collections::BTreeMap;

use catga::FaultCode;
use catga::http::{Role, Routes};
use catga::prelude::*;
use serde_json::Value;

use self::drawn::each::{EachService, RunEach};
use self::drawn::keep::{KeepService, RunKeep};
use crate::fixture::Site;

const OUTLINES: &str = "/cluster/designer/outlines";

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// The steps of a drawing or of an outline, with their names, options and lanes.
fn shape(parts: Vec<&Value>) -> String {
    let shapes = parts
        .into_iter()
        .filter(|part| part["kind"] != "code" && part["code"] != "Ok(())")
        .map(|part| {
            let kind = part["kind"].as_str().expect("a kind").replace("child", "command");
            // In a loop, the name is the first part of a key.
            let name = part["name"].as_str().or_else(|| part["key"].as_str()?.split('"').nth(1));
            let name = name.filter(|_| !["if", "loop", "return"].contains(&kind.as_str()));
            let options = ["compensation", "within"].map(|option| part[option].is_string());
            let lanes = items(&part["lanes"]).map(|lane| {
                let head = Some(&lane["head"]).filter(|head| head.is_object());
                let parts = items(&lane["parts"]).chain(items(&lane["nodes"]));
                shape(head.into_iter().chain(parts).collect())
            });
            format!("{kind} {name:?} {options:?} ({})", lanes.collect::<Vec<_>>().join(" | "))
        });
    shapes.collect::<Vec<_>>().join("; ")
}

#[test]
fn the_outline_of_each_drawn_saga_is_its_drawing() {
    catga_testkit::run(1, async |host| {
        let site = Site::one(&host, drawn::services(), Routes::new("Drawn")).await;
        let outlines = site[0].as_role(Role::Reader).await.json(OUTLINES).await;
        let drawings: Value = serde_json::from_str(include_str!("designer/drawings.json")).unwrap();
        for (command, drawing) in drawings.as_object().unwrap() {
            let saga = items(&outlines["sagas"]).find(|saga| saga["command"] == **command).unwrap();
            let read = shape(items(&saga["outline"]["body"]["nodes"]).collect());
            assert_eq!(read, shape(items(drawing).collect()), "{command}");
        }
        assert_eq!(site[0].as_role(Role::Viewer).await.get(OUTLINES).await.status, 403);
    });
}

#[test]
fn an_outline_has_the_text_and_the_ranges_that_the_page_edits() {
    catga_testkit::run(1, async |host| {
        let builder = Catga::builder().service(|_| written::Written);
        let site = Site::one(&host, builder, Routes::new("Written")).await;
        let served = site[0].json(OUTLINES).await["sagas"][0].take();
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/dashboard/designer/outline.json");
        if std::env::var_os("UPDATE_DRAWINGS").is_some() {
            std::fs::write(path, format!("{served}\n")).unwrap();
        }
        let committed = std::fs::read_to_string(path).unwrap();
        assert_eq!(served, serde_json::from_str::<Value>(&committed).unwrap());
    });
}

#[test]
fn an_edited_saga_runs() {
    catga_testkit::given()
        .when_saga(|| edited::Written, edited::Run(2))
        .then_each(|end| assert_eq!(end.answer(), &Ok(0)));
}

#[test]
fn a_step_is_kept_only_in_the_runs_that_reach_the_keep() {
    let mut kept = BTreeMap::new();
    catga_testkit::given()
        .when_saga(KeepService::default, RunKeep {})
        .with_every_fault()
        .then_each(|end| {
            assert!(!end.is_kept("sen") && !end.is_kept("pause"));
            kept.insert(end.faults().to_owned(), end.is_kept("send"));
        });
    assert!(kept["when it is cancelled at its first wait"]);
    assert!(!kept["when step `send` takes effect and never answers"]);
}

#[test]
fn a_list_that_is_too_long_for_a_run_is_invalid() {
    let command = RunEach { seats: vec![String::new(); 10_001] };
    catga_testkit::given().when_saga(EachService::default, command).then_each(|end| {
        let Err(Failure::Fault(fault)) = end.answer() else { panic!("{:?}", end.answer()) };
        assert_eq!(fault.code(), FaultCode::InvalidMessage);
    });
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "long.run")]
struct RunLong;

struct Long;

/// Declares a saga whose statements are doubled for each token in the brackets.
macro_rules! long_saga {
    ($saga:ident, [], $($body:tt)*) => {
        #[service]
        impl Long {
            async fn run(&self, _cmd: RunLong, $saga: &Saga) -> Answer<()> {
                $($body)*
                Ok(())
            }
        }
    };
    ($saga:ident, [$_first:tt $($more:tt)*], $($body:tt)*) => {
        long_saga!($saga, [$($more)*], $($body)* $($body)*);
    };
}

long_saga!(saga, [1 2 3 4 5 6 7 8 9], saga.keep(););

#[test]
fn a_generated_function_has_no_text_and_at_most_500_nodes() {
    catga_testkit::run(1, async |host| {
        let node = Catga::builder().host(host).service(|_| Long).start().await.unwrap();
        let outline: Value = serde_json::from_str(node.saga_outlines()[0].json.unwrap()).unwrap();
        assert_eq!((&outline["text"], &outline["isCut"]), (&Value::Null, &Value::Bool(true)));
        let kinds: Vec<_> = items(&outline["body"]["nodes"]).map(|node| &node["kind"]).collect();
        assert_eq!(kinds, [["keep"; 499].as_slice(), &["block"]].concat());
    });
}
