//! One service of accounts as several applications. With four hashed shards, account n below 4 is on shard n.

mod bank;
mod calls;
mod growth;
mod ids;
mod lists;
mod people;
mod placement;
mod restores;
mod saga_keys;
mod start;
mod stored_streams;
