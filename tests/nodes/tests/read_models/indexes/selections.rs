//! Holds random selections against a plain filter of all states, for two tenants, under random commands and restarts.

use catga::read_models::List;
use catga::{AnyOf, States, Words};
use fastrand::Rng;

use super::*;

const TENANTS: [&str; 2] = ["north", "south"];
const CUSTOMERS: [&str; 5] = ["ann", "anna", "bob", "cy", "dee"];
const STATUSES: [Status; 3] = [Status::Open, Status::Shipped, Status::Cancelled];

release!(Indexed {
    #[index]
    fn customer(&self) -> &str {
        &self.0.customer
    }

    #[index]
    fn cents(&self) -> i64 {
        self.0.cents
    }

    #[index]
    fn status_and_cents(&self) -> (Status, i64) {
        (self.0.status, self.0.cents)
    }

    #[index]
    fn tags(&self) -> &[String] {
        &self.0.tags
    }

    #[index]
    fn text(&self) -> Words {
        Words::of(&self.0.customer).and(&self.0.tags.join(", "))
    }
});

fn any<T: Copy>(random: &mut Rng, values: &[T]) -> T {
    values[random.usize(..values.len())]
}

fn any_tags(random: &mut Rng) -> Vec<String> {
    (0..random.u8(..4)).map(|_| random.char('a'..='d').into()).collect()
}

/// The orders that have not ended, each with its tenant, in the order of their beginnings.
type Model = Vec<(&'static str, Order)>;

/// Sends a random command to `node`, and changes the model in the same way.
async fn step(node: &Node, model: &mut Model, new_id: u32, random: &mut Rng) {
    if model.is_empty() || random.bool() {
        let tenant = any(random, &TENANTS);
        let command = placing(new_id, any(random, &CUSTOMERS), random.i64(-20..=300));
        model.push((tenant, Order::placed(&command.0)));
        return node.send(command).tenant(tenant).await.expect("placed");
    }
    let at = random.usize(..model.len());
    let tenant = model[at].0;
    let id = model[at].1.id;
    let change = match random.u8(..10) {
        0 => {
            model.remove(at);
            return node.send(Archive(id)).tenant(tenant).await.expect("archived");
        }
        1 => {
            model[at..].rotate_left(1);
            return node.send(Carry(id)).tenant(tenant).await.expect("begun again");
        }
        2 => Change::Cents(random.i64(-20..=300)),
        3 | 4 => Change::Status(any(random, &STATUSES)),
        _ => Change::Tags(any_tags(random)),
    };
    model[at].1.changed(&Changed { id, change: change.clone() });
    node.send(Edit(id, vec![change])).tenant(tenant).await.expect("edited");
}

/// A list, and the orders that it must have.
struct Case {
    list: List<Indexed, ()>,
    expected: Vec<Order>,
}

impl Case {
    /// All of `orders`, or some, in a random order.
    fn ordered(states: &States<Indexed>, mut orders: Vec<Order>, random: &mut Rng) -> Self {
        let list = match random.u8(..6) {
            0 => {
                let least = random.i64(-30..=100);
                orders.retain(|order| order.cents >= least);
                orders.sort_by_key(|order| order.cents);
                states.by(Indexed::CENTS).range(least..)
            }
            1 => {
                let customer = any(random, &CUSTOMERS);
                orders.retain(|order| order.customer == customer);
                states.by(Indexed::CUSTOMER).is(customer)
            }
            2 => {
                let with_tag = |tag: &str| {
                    let tag = tag.to_owned();
                    orders.iter().filter(move |order| order.tags.contains(&tag))
                };
                orders = ["a", "b", "c", "d"].into_iter().flat_map(with_tag).cloned().collect();
                states.by(Indexed::TAGS).prefix("")
            }
            _ => states.all(),
        };
        Self { list, expected: orders }
    }

    /// Adds a random filter.
    fn filtered(self, random: &mut Rng) -> Self {
        let Self { list, mut expected } = self;
        let tags = any_tags(random);
        let list = match random.u8(..7) {
            0 => {
                let customer = random.bool().then(|| any(random, &CUSTOMERS));
                expected.retain(|order| customer.is_none_or(|name| order.customer == name));
                list.filter(Indexed::CUSTOMER, customer)
            }
            1 => {
                let customers = [(); 3].map(|()| any(random, &CUSTOMERS));
                expected.retain(|order| customers.contains(&order.customer.as_str()));
                list.filter(Indexed::CUSTOMER, AnyOf(customers))
            }
            2 => {
                expected.retain(|order| tags.iter().any(|tag| order.tags.contains(tag)));
                list.filter(Indexed::TAGS, AnyOf(&tags))
            }
            3 => {
                let cents = random.i64(-30..=150)..=random.i64(100..=310);
                expected.retain(|order| cents.contains(&order.cents));
                list.filter(Indexed::CENTS, cents)
            }
            4 => {
                let statuses = [(); 2].map(|()| any(random, &STATUSES));
                expected.retain(|order| statuses.contains(&order.status));
                list.filter(Indexed::STATUS_AND_CENTS, AnyOf(statuses))
            }
            5 => {
                expected.retain(|order| order.tags.iter().any(|tag| tag.as_str() < "c"));
                list.filter(Indexed::TAGS, .."c")
            }
            _ => {
                expected.retain(|order| tags.iter().all(|tag| order.tags.contains(tag)));
                list.search(Indexed::TEXT, &tags.join(" ").to_uppercase())
            }
        };
        Self { list, expected }
    }

    async fn check(&self, random: &mut Rng) {
        let Self { list, expected } = self;
        let expected_ids = ids(expected);
        assert_eq!(listed!(list.clone()), expected_ids);
        let cents: i64 = expected.iter().map(|order| order.cents).sum();
        assert_eq!(list.sum(|order| order.0.cents).await, Ok(cents));

        let skipped = random.usize(..=expected.len());
        let rest = list.clone().skip(skipped as u64).take(3).await.expect("a list");
        assert_eq!(ids(&rest), expected_ids[skipped..expected.len().min(skipped + 3)]);

        let limit = random.usize(1..9);
        assert_eq!(there_and_back(list, limit).await, Ok(expected_ids.clone()));

        // A read with a small limit is right, or is refused.
        let limited = list.clone().examine_at_most(random.u64(1..20));
        let is_refused = |fault: Fault| fault.code() == FaultCode::AnswerTooLarge;
        let paged = there_and_back(&limited, limit).await;
        assert!(paged.map_or_else(is_refused, |found| found == expected_ids));
        let taken = limited.take(usize::MAX).await;
        assert!(taken.map_or_else(is_refused, |found| ids(&found) == expected_ids));
        let counted = limited.count().await;
        assert!(counted.map_or_else(is_refused, |count| count == expected.len() as u64));
        let summed = limited.sum(|order| order.0.cents).await;
        assert!(summed.map_or_else(is_refused, |sum| sum == cents));
    }
}

/// Reads all pages, and checks that the way back from the last one has the same orders.
async fn there_and_back(list: &List<Indexed, ()>, limit: usize) -> Result<Vec<u32>, Fault> {
    let mut page = list.two_way_page(&page_after(None, limit)).await?;
    assert_eq!(page.previous, None);
    let mut forward = ids(&page.items);
    while page.next.is_some() {
        page = list.two_way_page(&page_after(page.next, limit)).await?;
        forward.extend(ids(&page.items));
    }
    let mut backward = ids(&page.items);
    while page.previous.is_some() {
        page = list.two_way_page(&page_after(page.previous, limit)).await?;
        backward = [ids(&page.items), backward].concat();
    }
    assert_eq!(backward, forward);

    // The page that was reached backward leads forward again.
    let shown = page.items.len();
    if page.next.is_some() {
        let second = ids(&list.page(&page_after(page.next, limit)).await?.items);
        assert!(forward[shown..].starts_with(&second), "{second:?} after {shown} of {forward:?}");
    }
    Ok(forward)
}

async fn check_any_selection(node: &Node, model: &Model, random: &mut Rng) {
    let tenant = random.bool().then(|| any(random, &TENANTS));
    let states = node.states::<Indexed>();
    let states = tenant.map_or_else(|| states.all_tenants(), |tenant| states.of_tenant(tenant));
    let visible = model.iter().filter(|(owner, _)| tenant.is_none_or(|tenant| tenant == *owner));
    let orders = visible.map(|(_, order)| order.clone()).collect();

    let mut case = Case::ordered(&states, orders, random);
    for _ in 0..random.u8(..4) {
        case = case.filtered(random);
    }
    if random.bool() {
        case.list = case.list.rev();
        case.expected.reverse();
    }
    case.check(random).await;
}

#[test]
fn each_selection_agrees_with_a_plain_filter_of_all_states() {
    for seed in 1..=3 {
        run_one_build(async |host| {
            let builder = || commands().aggregate::<Indexed>().separate_tenants();
            let mut random = Rng::with_seed(seed);
            let mut model = Model::new();
            let mut node = start(&host, builder()).await;
            for number in 1..=200 {
                step(&node, &mut model, number, &mut random).await;
                if random.bool() {
                    check_any_selection(&node, &model, &mut random).await;
                }
                if number == 120 {
                    // Later reads merge the files with the memory.
                    let mut north = catga::Context::default();
                    north.tenant = Some("north".into());
                    catga_vocabulary::CurrentCall::of(&north)
                        .scope(save_indexes(&host, &node))
                        .await;
                    node.shutdown().await;
                    node = start(&host, builder()).await;
                }
            }
        });
    }
}
