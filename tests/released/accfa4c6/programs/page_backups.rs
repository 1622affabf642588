// The page shows a fragment: the function around it was added.
fn main() -> Result<(), Box<dyn std::error::Error>> {
use steersman::{Backups, Cluster};

let builder = Cluster::builder().data_dir("/var/lib/shop").backups(Backups::at("0 */6 * * *")?.retention(8));
let _ = builder;
Ok::<(), Box<dyn std::error::Error>>(())
}
