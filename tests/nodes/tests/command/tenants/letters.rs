//! The call of a tenant reaches only its own dead letters, and no list that has all tenants.

use catga::status::{SagaFilter, SagaScope};

use super::*;

/// Sends [`Print`] as a job.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "invoice.queue")]
struct Queue {}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "invoice.print", error = NoPaper)]
struct Print {}

#[derive(Debug, DomainError, Serialize, Deserialize, thiserror::Error)]
#[error("there is no paper")]
struct NoPaper;

struct Printer;

#[service]
impl Printer {
    async fn queue(&self, _: Queue, tx: &mut Tx) -> Answer<()> {
        tx.send(Print {}).named("print");
        Ok(())
    }

    async fn print(&self, _: Print, _tx: &mut Tx) -> Answer<(), NoPaper> {
        Err(NoPaper.into())
    }

    #[subscriber(name = "mail", each = "cluster", from = "start")]
    async fn mail(&self, event: &Issued) -> Result<(), Fault> {
        Err(Fault::invalid(format!("invoice {} has no address", event.number)))
    }
}

#[test]
fn a_tenant_sees_and_changes_only_its_own_dead_letters() {
    run(1, async |host| {
        let node = start(&host, billing().service(|_| Printer)).await;
        issue_two(&node).await;
        for tenant in ["north", "south"] {
            node.send(Queue {}).tenant(tenant).await.expect("sent");
        }
        host.sleep(10 * MINUTE).await;
        let ids = async || {
            let letters = node.letters().all().await.expect("listed");
            Vec::from_iter(letters.into_iter().map(|letter| letter.id))
        };
        let all = <[String; 4]>::try_from(ids().await).expect("two events and two jobs");
        let [north_event, south_event, north_job, south_job] = all;

        within("south", async {
            assert_eq!(ids().await, [&*south_event, &*south_job]);
            for foreign in [&north_event, &north_job] {
                assert!(node.letters().get(foreign).await.expect("read").is_none());
                assert_eq!(code(node.letters().retry(foreign).await), Some(FaultCode::NotFound));
                assert_eq!(
                    code(node.letters().force_discard(foreign).await),
                    Some(FaultCode::NotFound)
                );
            }
            for own in [&south_event, &south_job] {
                node.letters().discard(own).await.expect("discarded");
            }
        })
        .await;
        host.sleep(MINUTE).await;
        assert_eq!(ids().await, [north_event, north_job]);
    });
}

#[test]
fn a_tenant_reads_no_list_of_all_sagas_or_leases() {
    run(1, async |host| {
        let node = start(&host, billing()).await;
        node.send(Review(1)).tenant("north").await.expect("reviewed");
        let mut filter = SagaFilter::default();
        filter.scope = SagaScope::All;
        let refusals = within("south", async {
            [
                code(node.sagas().find(&filter, "", 10, &|| false).await),
                code(node.sagas().groups(&SagaFilter::default(), &|| false).await),
                code(node.leases("", 10).await),
            ]
        });
        assert_eq!(refusals.await, [Some(FaultCode::Denied); 3]);
    });
}
