//! Runs the example programs unchanged.

#[path = "../../../../docs/examples/programs/lose_a_node.rs"]
mod lose_a_node;
#[path = "../../../../docs/examples/programs/workers.rs"]
mod workers;

#[test]
fn workers_are_supervised() {
    workers::main().expect("it ends well");
}

#[test]
fn the_cluster_recovers_from_a_lost_node() {
    lose_a_node::main().expect("it ends well");
}
