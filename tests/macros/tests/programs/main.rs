//! Programs that use each form of each macro.

#![allow(dead_code, unreachable_pub, reason = "most items only have to compile")]

mod by_hand;
mod folds;
mod generic_service;
mod messages;
mod order_service;
mod service_in_parts;
mod within_macro_rules;

#[path = "../ui/orders.rs"]
mod orders;
