//! The people and the keys of tenants, on shards.

use catga::applications::{Export, Import, MemoryCalls, Shards};

use super::*;

/// Encrypts for customer 7 on this shard.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "guest.register", reply = Personal<String>)]
struct Register(u64);

/// Replies with a new id of this shard.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "guest.number", reply = Uuid)]
struct Number(u64);

contract! { GuestApi: Register, Number }

struct Guests;

#[service]
impl Guests {
    async fn register(&self, _: Register, tx: &mut Tx) -> Answer<Personal<String>> {
        Ok(tx.person(&("customer", 7)).await?.encrypt(&"Ann".to_owned())?)
    }

    async fn number(&self, _: Number, tx: &mut Tx) -> Answer<Uuid> {
        Ok(tx.new_id())
    }
}

/// The keys 0 to 3 are on the shards of those numbers.
fn shards() -> Shards {
    Shards::hashed("guests", 4).key(|it: &Register| it.0).key(|it: &Number| it.0)
}

async fn start_shards(host: &Arc<VirtualHost>) -> Vec<Node> {
    let calls = MemoryCalls::new();
    let mut nodes = Vec::new();
    for number in 0..4 {
        let name = shards().applications()[number].clone();
        let import = Import::sharded(shards(), |_| calls.of(&name)).contract::<GuestApi>();
        let export = Export::new().contract::<GuestApi>().people().trusted_shards(&shards());
        let builder = Catga::builder()
            .separate_tenants()
            .personal_data(root_keys())
            .service(|_| Guests)
            .shard(number, import)
            .export(export.over(calls.of(&name)));
        nodes.push(Box::pin(builder.host(host.clone()).start()).await.expect("it starts"));
    }
    nodes
}

async fn register(node: &Node, tenant: &str, shard: u64) -> Personal<String> {
    node.send(Register(shard)).tenant(tenant).await.expect("registered")
}

#[test]
fn an_erasure_covers_all_shards_and_one_tenant() {
    run(1, async |host| {
        let nodes = start_shards(&host).await;
        let north = [register(&nodes[0], "north", 1).await, register(&nodes[0], "north", 2).await];
        let south = register(&nodes[0], "south", 1).await;
        assert!(nodes[3].people().erase(&("customer", 7), "no tenant").await.is_err());
        assert!(erase(&nodes[3], "west", 7).await.is_err());
        assert!(!is_erased(&nodes[3], &north[0]).await);

        erase(&nodes[3], "north", 7).await.expect("erased");
        for (shard, node) in (0..).zip(&nodes) {
            assert!(is_erased(node, &north[0]).await && is_erased(node, &north[1]).await);
            assert!(!is_erased(node, &south).await);
            let again = node.send(Register(shard)).tenant("north").await;
            assert_eq!(fault(again).code(), FaultCode::PersonErased);
            register(node, "south", shard).await;
        }
    });
}

#[test]
fn a_key_counts_once_for_each_tenant_through_whichever_shard_it_comes() {
    run(1, async |host| {
        let nodes = start_shards(&host).await;
        let draw = async |node: &Node, tenant: &str| {
            let of_program = node.send(Number(2)).key("k").tenant(tenant).await;
            let of_user = node.send(Number(2)).key("k").principal("7").tenant(tenant).await;
            [of_program.expect("drawn"), of_user.expect("drawn")]
        };
        let north = draw(&nodes[0], "north").await;
        let south = draw(&nodes[0], "south").await;
        assert!(north[0] != north[1] && north.iter().all(|id| !south.contains(id)));
        for node in &nodes {
            assert_eq!(draw(node, "north").await, north);
            assert_eq!(draw(node, "south").await, south);
        }
    });
}
