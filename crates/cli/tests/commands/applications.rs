//! The commands for calls between applications.

use std::error::Error;
use std::time::Duration;

use catga::applications::{Export, Import, MemoryCalls, Shards};
use catga::prelude::*;

use crate::WAIT;
use crate::saga_commands::billing::Served;
use crate::visits::{CountVisit, Counted, Counter, Visits};

contract! { VisitsApi: CountVisit }

#[derive(Command, Serialize, Deserialize)]
#[command(name = "tour.make", reply = u64)]
struct Tour {}

struct Tours;

#[service]
impl Tours {
    async fn tour(&self, _: Tour, saga: &Saga) -> Answer<u64> {
        saga.send(CountVisit { page: "home".into() }).await
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_operator_settles_steps_and_resumes_an_import() -> Result<(), Box<dyn Error>> {
    let (dir, calls) = (tempfile::tempdir()?, MemoryCalls::new());
    let start = |name| {
        let export = Export::new().contract::<VisitsApi>().events::<(Counted,)>();
        let export = export.trusted_caller("tours").over(calls.of("visits"));
        let visits = Catga::builder().service(|_| Counter);
        Served::start(visits.export(export).data_dir(dir.path().join(name)))
    };
    let visits = start("first").await;
    let import = Import::new("visits", calls.of("tours")).contract::<VisitsApi>();
    let tours = Catga::builder().service(|_| Tours).import(import.events::<(Counted,)>());
    let tours = Served::start(tours).await;
    let tour = |key: &'static str| {
        let node = tours.0.clone();
        tokio::spawn(
            async move { node.send(Tour {}).key(key).deadline(Duration::from_secs(60)).await },
        )
    };
    assert_eq!(tour("a").await??, 1);
    let position = visits.0.events().of::<Counted>().page(1).await?.events[0].meta.position;
    visits.prints(&format!("history causes {position}"), "step (tour.make) with key a of tours");
    visits.lists("exports list", 1).await;
    visits.prints("exports list", "tours");
    visits.fails("exports remove tour", r#"the importers are ["tours"]"#);
    visits.prints("exports remove tours", "is forgotten");
    tours.fails("imports lost visit", "does not import `visit`");
    tours.fails("sagas settle tour.make a --step 0 --not-run", "waits for no other application");

    visits.0.shutdown().await;
    let (has_run, has_not_run) = (tour("b"), tour("c"));
    for key in ["b", "c"] {
        let status = format!("sagas show tour.make {key}");
        let is_unsettled = |text: String| text.contains(" visits ") && text.contains(" true ");
        WAIT.until("unsettled", || tours.run(&status).is_ok_and(is_unsettled)).await;
    }
    tours.fails("sagas settle tour.make b --step 0", "--not-run");
    tours.fails("sagas settle tour.make b --step 0 --reply {", "is not JSON");
    tours.prints("sagas settle tour.make b --step 0 --reply 7", "recorded `settle`");
    tours.prints("sagas settle tour.make c --step 0 --not-run", "recorded `settle`");
    assert_eq!(has_run.await??, 7);
    assert!(has_not_run.await?.is_err());

    let _visits = start("second").await;
    assert_eq!(tours.json("imports lost visits")["steps"][0]["key"], "a");
    let resumed = tours.run("imports resume visits")?;
    assert!(resumed.contains("tour.make") && resumed.ends_with("is resumed\n"), "{resumed}");
    tours.prints("imports lost visits", "lost by the callee");
    assert_eq!(tours.json("imports lost visits")["jobs"][0]["saga"]["key"], "a");
    assert_eq!(tour("d").await??, 1);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_commands_of_a_shard_name_it() -> Result<(), Box<dyn Error>> {
    let dir = tempfile::tempdir()?;
    let calls = MemoryCalls::new();
    let shards = Shards::hashed("visits", 2).key(|visit: &CountVisit| visit.page.clone());
    let shards = shards.streams::<Visits>();
    let import = Import::sharded(shards.clone(), |_| calls.of("visits-0")).contract::<VisitsApi>();
    let export = Export::new().contract::<VisitsApi>().trusted_shards(&shards);
    let builder = Catga::builder().service(|_| Counter).shard(0, import);
    let builder = builder.export(export.over(calls.of("visits-0")));
    std::fs::create_dir(dir.path().join("backups")).expect("created");
    let builder = builder.backup_every(Duration::from_hours(1), dir.path().join("backups"));
    let shard = Served::start(builder.data_dir(dir.path().join("data"))).await;

    assert_eq!(shard.json("status")["status"]["shard"], "visits-0");
    shard.prints("status", "visits-0");
    shard.prints("history find 17", "on shard visits-0 only");
    WAIT.until("a backup", || {
        shard.run("backup").is_ok_and(|text| text.starts_with("shard visits-0, backup"))
    })
    .await;
    Ok(())
}
