//! Moves a bank out of a shop with the commands that `imports hand-over` prints.

use std::error::Error;
use std::time::Duration;

use catga::Routes;
use catga::applications::{Import, MemoryCalls};
use catga::http::{AdminToken, Server};
use catga::prelude::*;

use crate::saga_commands::billing::{Billing, Pay, Served};
use crate::{TOKEN, json_of, wait_until_serving};

contract! { BankApi: Pay }

#[derive(Command, Serialize, Deserialize)]
#[command(name = "rent.plan")]
struct PlanRent {}

struct Rent;

#[service]
impl Rent {
    async fn plan(&self, _: PlanRent, tx: &mut Tx) -> Answer<()> {
        for name in ["fee&tax-1", "interest-1", "rent-1"] {
            tx.send(Pay { amount: 1 }).after(Duration::from_secs(3600)).named(name);
        }
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_operator_hands_a_module_over() -> Result<(), Box<dyn Error>> {
    let dir = tempfile::tempdir()?;
    let (data, new) = (dir.path().join("data"), dir.path().join("new"));
    let monolith = Billing::default().builder().service(|_| Rent).data_dir(&*data).start().await?;
    monolith.send(PlanRent {}).await?;
    monolith.shutdown().await;
    let bank = Import::new("bank", MemoryCalls::new().of("shop")).contract::<BankApi>();
    let node = Catga::builder().service(|_| Rent).import(bank).data_dir(&*data).start().await?;
    let server = Server::new(node.clone(), Routes::new("Shop"))
        .listen(([127, 0, 0, 1], 0).into())
        .admin(AdminToken::new(TOKEN)?)
        .backups(&*dir.path().join("backups"))
        .drain_on(std::future::pending());
    tokio::spawn(server.run());
    wait_until_serving(&node).await;
    let billing = Served(node);

    billing.prints("backup", "backup 1 ");
    billing.fails("imports hand-over bnak", "does not import `bnak`");
    billing.fails("imports hand-over bank", "--with-sends none");
    billing.fails("imports hand-over bank --with-sends interests", "matches a job");
    let text = billing.run("imports hand-over bank --with-sends fee&tax --with-sends interest")?;
    assert!(text.contains("backup 2\nmoved sagas: 0\nmoved sends: 2\n"), "{text}");
    assert!(text.contains(":\n  rent-1\n\n"), "{text}");
    billing.fails("imports hand-over bank", "handed over to `bank` before");
    billing.prints("backup", "backup 3 ");

    let restore = text.lines().find_map(|it| it.strip_prefix("  catga restore")).ok_or(&*text)?;
    let restore = format!("restore{}", restore.replace("NEW_DATA_DIR", &new.to_string_lossy()));
    json_of(&restore.split(' ').collect::<Vec<_>>(), &new);
    let bank = Served::start(Billing::default().builder().data_dir(&*new)).await;
    bank.prints("resume", "are resumed");
    bank.lists("sends list", 2).await;
    billing.lists("sends list", 1).await;
    Ok(())
}
