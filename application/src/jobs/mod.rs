//! The rules for typed background jobs (ADR 0070). Every store runs the same rules, as decisions on a view of a queue.
//!
//! ```text
//! submit ─→ Queued ─ claim ─→ Running ─→ Succeeded, Rejected, Failed or Cancelled
//!              ↑                 │                          │
//!              ├─ error, interruption or lost lease         │
//!              └──────────────────────── an operator's retry┘
//! ```
//!
//! | Module | Decides |
//! |---|---|
//! | `submission` | Whether a job is new, or a duplicate |
//! | `turn` | What a runner records and claims in one transaction |
//! | `attempts` | What an outcome or a crash means for a job: retries, backoff and poison jobs |
//! | `leases` | When a runner is lost, and how runners share the concurrency limit |
//! | `commands` | What cancelling, retrying, deleting and pausing do |
//! | `retention` | Which finished jobs are deleted |
//! | `queue_object` | What the JobQueue object shows |
//! | `wire` | What `steer queue` sends and receives |
//! | `requests` | How a Job object, such as a schedule's, becomes a background job |

mod attempts;
mod commands;
mod draft;
pub mod leases;
mod objects;
pub mod queue_object;
pub mod requests;
mod retention;
mod state;
mod submission;
#[cfg(test)]
mod tests;
mod turn;
pub mod wire;

pub use attempts::is_suspect;
pub use commands::{JobCommand, QueueCommand};
pub use objects::{cron_job, function_container, workers};
pub use retention::expiries;
pub use state::{JobEnd, JobPhase, JobSummary};
pub use submission::{Admission, NewJob, Start, keyed_id, submit, unique_id};
pub use turn::{Demand, HeldRun, Report, Turn, TurnResult};
