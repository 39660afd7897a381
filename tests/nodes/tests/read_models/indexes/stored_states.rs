//! States that the files of indexes must not take as they are: with a field that serde skips, or with personal data.

use catga::http::{Routes, get};
use catga::utoipa::{self, ToSchema};
use catga::{Paged, Personal, Private, RootKeys, States};
use serde_json::{Value, json};

use super::http::get_json;
use super::*;

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Counting {
    order: Order,
    #[serde(skip)]
    changes: u32,
}

#[aggregate(name = "order")]
impl Counting {
    fn placed(event: &Placed) -> Self {
        Self { order: Order::placed(event), changes: 0 }
    }

    fn changed(&mut self, event: &Changed) {
        self.order.changed(event);
        self.changes += 1;
    }

    #[index]
    fn changes(&self) -> u32 {
        self.changes
    }
}

#[test]
fn a_field_that_serde_skips_is_indexed_and_read() {
    run(1, async |host| {
        let node = start(&host, commands().aggregate::<Counting>()).await;
        let orders = node.states::<Counting>();
        place(&node, 1, "ann", 0).await;
        for changes in 1..=3 {
            edit(&node, 1, Change::Cents(5)).await;
            let listed = orders.by(Counting::CHANGES).is(changes).first().await.expect("a list");
            assert_eq!(listed.map(|order| order.changes), Some(changes));
            assert_eq!(orders.get(&1).await.expect("read").map(|it| it.changes), Some(changes));
        }
    });
}

/// Declares states with further derives, a customer, and a field that is skipped or converted. `$set` gives that field
/// another value than its default, which `$is_set` finds.
macro_rules! hiding {
    ($($name:ident($($derive:ident),*) { $($fields:tt)* } $set:expr, $is_set:expr;)*) => {
        $(
            #[derive(Clone, Default, Serialize, Deserialize, $($derive),*)]
            struct $name {
                customer: String,
                $($fields)*
            }

            #[aggregate(name = "order")]
            impl $name {
                fn placed(&mut self, event: &Placed) {
                    self.customer.clone_from(&event.customer);
                    let set: fn(&mut Self) = $set;
                    set(self);
                }

                #[index]
                fn customer(&self) -> &str { &self.customer }
            }
        )*

        #[test]
        fn a_field_that_hides_from_one_check_is_read_as_it_was_folded() {
            $(run(1, async |host| {
                let node = start_in_memory(&host, commands().aggregate::<$name>()).await;
                place(&node, 1, "ann", 0).await;
                let listed = node.states::<$name>().by($name::CUSTOMER).first().await;
                let is_set: fn(&$name) -> bool = $is_set;
                assert!(is_set(&listed.expect("a list").expect("one")), stringify!($name));
            });)*
        }
    };
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Flag {
    stars: u32,
    #[serde(skip)]
    is_set: bool,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Settings {
    theme: String,
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(transparent)]
struct Transparent {
    stars: u64,
    #[serde(skip)]
    is_set: bool,
}

hiding! {
    InPadding() { stars: u32, #[serde(skip)] is_set: bool }
        |it| it.is_set = true, |it| it.is_set;
    InList() { flags: Vec<Flag> }
        |it| it.flags.push(Flag { stars: 1, is_set: true }), |it| it.flags[0].is_set;
    InWrapper() { wrapper: Transparent }
        |it| it.wrapper.is_set = true, |it| it.wrapper.is_set;
    BesideFlatten() { #[serde(flatten)] settings: Settings, #[serde(skip)] hash: String }
        |it| it.hash.push('a'), |it| it.hash == "a";
    Redacted(Debug) { #[serde(flatten)] settings: Settings, #[serde(skip)] hash: Private<String> }
        |it| it.hash = "a".to_owned().into(), |it| it.hash.expose() == "a";
    EqualByHand(Debug) { flag: Flag }
        |it| it.flag.is_set = true, |it| it.flag.is_set;
}

impl PartialEq for EqualByHand {
    fn eq(&self, other: &Self) -> bool {
        self.customer == other.customer
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Unordered {
    rates: std::collections::HashMap<u32, f32>,
    card: Private<String>,
    is_open: bool,
}

#[aggregate(name = "unordered", snapshots)]
impl Unordered {}

/// It has no `Debug`, but its fields leave no room for one that serde skips.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Account {
    name: String,
    cents: u64,
}

#[aggregate(name = "account", snapshots)]
impl Account {}

#[test]
fn states_that_serde_keeps_are_stored() {
    use catga::aggregates::Aggregate;
    let rates = (0..50).zip([0.1, -0.0, f32::NAN].into_iter().cycle()).collect();
    let unordered = Unordered { rates, card: "4111".to_owned().into(), is_open: true };
    Unordered::SNAPSHOTS.expect("a codec").encode(&unordered).expect("stored");
    Account::SNAPSHOTS.expect("a codec").encode(&Account::default()).expect("stored");
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "guest.registered", stream = Guest, key = id)]
struct Registered {
    id: u32,
    name: Personal<String>,
    city: String,
    padding: usize,
}

#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
struct Guest {
    #[schema(value_type = Option<String>)]
    name: Personal<String>,
    city: String,
    padding: String,
}

#[aggregate(name = "guest")]
impl Guest {
    fn registered(event: &Registered) -> Self {
        let padding = "x".repeat(event.padding);
        Self { name: event.name.clone(), city: event.city.clone(), padding }
    }

    #[index]
    fn city(&self) -> &str {
        &self.city
    }
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "guest.register")]
struct Register {
    id: u32,
    name: String,
    city: String,
    padding: usize,
}

#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "guest.list", reply = Paged<Guest>)]
struct GuestsFromLisbon {}

struct Guests(States<Guest>);

#[service]
impl Guests {
    async fn register(&self, cmd: Register, tx: &mut Tx) -> Answer<()> {
        let Register { id, name, city, padding } = cmd;
        let name = tx.person(&("guest", id)).await?.encrypt(&name)?;
        tx.create(Registered { id, name, city, padding })?;
        Ok(())
    }

    async fn list(&self, _query: GuestsFromLisbon) -> Answer<Paged<Guest>> {
        Ok(self.0.by(Guest::CITY).is("Lisbon").page(&page_after(None, 9)).await?)
    }
}

fn hotel() -> Builder {
    let keys = RootKeys::parse(&"7".repeat(64)).expect("a key");
    Catga::builder().personal_data(keys).service(|wiring| Guests(wiring.states()))
}

fn routes() -> Routes {
    Routes::new("Hotel").route("/guests", get::<GuestsFromLisbon>())
}

async fn names(node: &Node) -> Value {
    let (_, page) = get_json(node, routes(), "/guests").await;
    page["items"].as_array().expect("items").iter().map(|guest| guest["name"].clone()).collect()
}

#[test]
fn personal_data_stays_encrypted_in_the_files_and_is_null_after_the_erasure() {
    run_one_build(async |host| {
        let node = start(&host, hotel()).await;
        let guests = [("Annabel", "Lisbon", 0), ("Bob", "Lisbon", 0), ("Eve", "Oslo", SAVED_BYTES)];
        for (id, (name, city, padding)) in (1..).zip(guests) {
            let register = Register { id, name: name.into(), city: city.into(), padding };
            node.send(register).await.expect("registered");
        }
        Wait::secs(5).until("it is saved", || saved_offset(&node).is_some()).await;
        let read = |path| host.disk().contents(path).expect("a file");
        let files = index_files(&host).iter().map(read).collect::<Vec<_>>().concat();
        let text = String::from_utf8_lossy(&files);
        assert!(text.contains("Lisbon"), "the search finds a plain field");
        assert!(!text.contains("Annabel"));
        assert_eq!(names(&node).await, json!(["Annabel", "Bob"]));

        node.people().erase(&("guest", 1_u32), "a letter").await.expect("erased");
        assert_eq!(names(&node).await, json!([null, "Bob"]));
        assert_eq!(names(&start(&host, hotel()).await).await, json!([null, "Bob"]));
    });
}

#[test]
fn the_schema_of_a_page_describes_personal_data_as_callers_get_it() {
    run(1, async |host| {
        let node = start_in_memory(&host, hotel()).await;
        let (_, document) = get_json(&node, routes(), "/openapi.json").await;
        let name = &document["components"]["schemas"]["Guest"]["properties"]["name"];
        assert_eq!(name["type"], json!(["string", "null"]), "{name}");
    });
}
