//! The programs and manifests of the guides that use something which those of earlier releases do not.

/// Runs the program in the file of this name; it fails as the program does.
macro_rules! runs {
    ($($name:ident)*) => {$(
        mod $name {
            include!(concat!("programs/", stringify!($name), ".rs"));

            #[test]
            fn passes() -> impl std::process::Termination {
                main()
            }
        }
    )*};
}

/// Compiles the program in the file of this name. It needs another cluster or a fixed port, or changes the current directory.
macro_rules! compiles {
    ($($name:ident)*) => {$(
        mod $name {
            include!(concat!("programs/", stringify!($name), ".rs"));
        }
    )*};
}

runs! {
    concepts
    consensus
    decisions
    metrics_source
    mocks
    raft_simulation
    services
    wrapped_health_monitor
}

compiles! {
    existing_cluster
    provisioner
    settings
}

#[tokio::test]
async fn examples_are_accepted() {
    let cluster = steersman::Cluster::builder().nodes(0).start().await.expect("a cluster");
    for manifest in [include_str!("examples/hello.yaml"), include_str!("examples/shop.yaml")] {
        cluster.apply(manifest).await.unwrap_or_else(|error| panic!("{error}\n{manifest}"));
    }
    cluster.stop().await;
}
