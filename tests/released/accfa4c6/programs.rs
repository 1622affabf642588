//! The programs and manifests of the guides that use something which those of 790b5b7 do not.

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

runs! {
    operator_in_virtual_time
    operator_with_custom_resource
    orchestrator
    orchestrator_functions
    orchestrator_simulated
    page_backups
    several_servers
}

#[tokio::test]
async fn examples_are_accepted() {
    let cluster = steersman::Cluster::builder().nodes(0).start().await.expect("a cluster");
    for manifest in [include_str!("examples/nginx.yaml"), include_str!("examples/widgets.yaml")] {
        cluster.apply(manifest).await.unwrap_or_else(|error| panic!("{error}\n{manifest}"));
    }
    cluster.stop().await;
}
