use steersman::{Handle, domain::Deployment};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let cluster = Handle::connect(None, Some("production")).await?;
    cluster.edit("shop", "web", |web: &mut Deployment| web.spec.replicas = Some(5)).await?;
    print!("{}", cluster.why::<Deployment>("shop", "web").await?);
    Ok(())
}
