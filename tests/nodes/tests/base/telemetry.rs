//! The stages and the traces of commands on three nodes, and their way to a collector.

mod applications;
mod collector;
mod exporter;
mod monitoring;
mod traced;
mod traces;
