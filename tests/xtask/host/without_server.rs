//! A host that asks the small library for parts which it lacks.

use steersman::{Cluster, Settings};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    for (key, value) in [("data-dir", "state"), ("listen", "127.0.0.1:0"), ("default-runtime", "container")] {
        let settings: Settings = toml::from_str(&format!("{key} = {value:?}"))?;
        let error = Cluster::builder().settings(settings).start().await.expect_err(key).to_string();
        assert!(error.contains(&format!("`{key}` needs the `steersman` crate")), "{error}");
    }
    let error = toml::from_str::<Settings>("redis = 'redis://localhost'").expect_err("redis").to_string();
    assert!(error.contains("the `redis` feature"), "{error}");
    Ok(())
}
