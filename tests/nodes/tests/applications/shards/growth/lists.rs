//! The list of a tenant after the move: whole if the keys of its streams begin with the tenant, and else reported.

use catga::States;

use super::*;

#[derive(Event, Serialize, Deserialize)]
#[event(name = "ticket.opened", stream = Ticket, key = (tenant, id))]
struct Opened {
    tenant: u64,
    id: String,
}

#[derive(Clone, Serialize, Deserialize)]
struct Ticket(u64);

#[aggregate(name = "ticket")]
impl Ticket {
    fn opened(event: &Opened) -> Self {
        Self(event.tenant)
    }

    #[index]
    fn tenant(&self) -> u64 {
        self.0
    }
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "note.written", stream = Note, key = id)]
struct Written {
    tenant: u64,
    id: String,
}

#[derive(Clone, Serialize, Deserialize)]
struct Note(u64);

#[aggregate(name = "note")]
impl Note {
    fn written(event: &Written) -> Self {
        Self(event.tenant)
    }

    #[index]
    fn tenant(&self) -> u64 {
        self.0
    }
}

/// Opens a ticket for this tenant.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "ticket.open")]
struct Open(u64);

/// Replies with the length of this tenant's list.
#[derive(Query, Serialize, Deserialize)]
#[query(name = "ticket.count", reply = usize)]
struct Count(u64);

contract! { DeskApi: Open, Count }

struct Desk(States<Ticket>);

#[service]
impl Desk {
    async fn open(&self, Open(tenant): Open, tx: &mut Tx) -> Answer<()> {
        let id = tx.new_id();
        tx.create(Opened { tenant, id })?;
        Ok(())
    }

    async fn count(&self, Count(tenant): Count) -> Answer<usize> {
        Ok(self.0.by(Ticket::TENANT).is(&tenant).take(100).await?.len())
    }
}

fn desk() -> Builder {
    Catga::builder().portable_events::<Ticket>().service(|wiring| Desk(wiring.states()))
}

fn by_tenant(count: usize) -> Shards {
    Shards::hashed("desk", count).key(|cmd: &Open| cmd.0).key(|query: &Count| query.0)
}

#[test]
fn a_program_whose_keys_begin_with_the_tenant_keeps_its_lists() {
    run(1, async |host| {
        let old = start_on(desk(), &host).await;
        for number in 0..50 {
            old.send(Open(number % 5)).await.expect("opened");
        }
        let shards = by_tenant(4).aggregate::<Ticket>(Sharded::ByFirstPart);
        let shards = shards.list(Ticket::TENANT);
        let exported = Exported::by(old.export_for_shards(&shards)).await;
        assert_eq!(summary(&exported.left_behind, true), expected([]));

        let calls = MemoryCalls::new();
        let mut nodes = Vec::new();
        for (number, name) in shards.applications().iter().enumerate() {
            let import = Import::sharded(shards.clone(), |_| calls.of(name)).contract::<DeskApi>();
            let export = Export::new().contract::<DeskApi>().trusted_shards(&shards);
            let builder = desk().shard(number, import).export(export.over(calls.of(name)));
            nodes.push(start_on(builder, &host).await);
        }
        exported.import_into(&nodes).await;
        host.sleep(MINUTE).await;
        for tenant in 0..5 {
            nodes[0].send(Open(tenant)).await.expect("opened");
            assert_eq!(nodes[1].ask(Count(tenant)).await, Ok(11));
        }
    });
}

#[test]
fn a_list_of_streams_that_go_by_their_own_ids_blocks_the_move() {
    run(1, async |host| {
        let old = start_on(Catga::builder().portable_events::<Note>(), &host).await;
        for id in 0..20 {
            old.append([Written { tenant: 1, id: format!("n{id}") }]).await.expect("appended");
        }
        let blocks = async |shards: Shards| {
            let left_behind = old.export_for_shards(&shards).left_behind().await.expect("a report");
            summary(&left_behind, true).get("split-lists").cloned()
        };
        let listed =
            |count, sharded| by_tenant(count).aggregate::<Note>(sharded).list(Note::TENANT);

        // The first part of an id is the whole id.
        for sharded in [Sharded::ByKey, Sharded::ByFirstPart] {
            assert_eq!(blocks(listed(4, sharded)).await.as_deref(), Some("1: note.tenant"));
        }
        assert_eq!(blocks(listed(4, Sharded::At("1"))).await, None);
        assert_eq!(blocks(listed(1, Sharded::ByKey)).await, None);
        assert_eq!(blocks(by_tenant(4).streams::<Note>().list(Ticket::TENANT)).await, None);
    });
}
