//! The items that most programs need: `use catga::prelude::*;`.

#[cfg(feature = "servers")]
pub use crate::OnServers;
pub use crate::{
    Answer, Calendar, CallOptions, Catga, Client, Command, Delivery, DomainError, Event, EventMeta,
    Failure, Fault, FieldFaults, Id, NoError, Node, Outside, OutsideError, Query, Rows, Saga,
    Table, Tag, Timestamp, Tx, Uuid, View, aggregate, contract, projection, rows, service, table,
};
#[cfg(feature = "config")]
pub use crate::{Config, WithConfig};
#[cfg(feature = "cluster")]
pub use crate::{InCluster, OnDisk};
pub use serde::{Deserialize, Serialize};
