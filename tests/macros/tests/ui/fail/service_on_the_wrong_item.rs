//! Attributes on items that do not support them.

use catga::prelude::*;

#[service]
struct Orders;

struct Other;

#[service]
impl Clone for Other {
    fn clone(&self) -> Self {
        Self
    }
}

#[aggregate(name = "basket")]
enum Basket {}

fn main() {}
