//! The regions of a cluster, for programs: their status, their endpoints, and moves between them.

use super::{CallError, JobManagers};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;
use ureq::http::Uri;

/// The path of the regions.
const PATH: &str = "/tidegate/v1/regions";

/// The longest name of a region.
const MAX_NAME_BYTES: usize = 63;

/// Fails if a text can't be the name of a region, which becomes part of paths.
pub fn check_region_name(name: &str) -> Result<(), String> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
    if (1..=MAX_NAME_BYTES).contains(&name.len()) && name.bytes().all(is_allowed) {
        return Ok(());
    }

    let name = name.escape_debug();
    Err(format!(
        "invalid region '{name}': expected 1 to {MAX_NAME_BYTES} letters, digits, '-' and '_'"
    ))
}

/// The address at which clients reach a region.
///
/// ```
/// use tidegate::config::RegionEndpoint;
///
/// let endpoint: RegionEndpoint = "https://west.example.com:8081".parse()?;
/// assert_eq!((endpoint.host.as_str(), endpoint.port), ("west.example.com", 8081));
/// # Ok::<(), String>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct RegionEndpoint {
    /// The name or the address of its load balancer or JobManager.
    pub host: String,
    /// The port.
    pub port: u16,
    /// `http` or `https`.
    pub protocol: String,
}

impl fmt::Display for RegionEndpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let RegionEndpoint { protocol, host, port } = self;
        if host.contains(':') {
            write!(f, "{protocol}://[{host}]:{port}")
        } else {
            write!(f, "{protocol}://{host}:{port}")
        }
    }
}

impl FromStr for RegionEndpoint {
    type Err = String;

    fn from_str(url: &str) -> Result<Self, String> {
        let parse = || {
            let uri: Uri = url.parse().ok()?;
            let default_port = match uri.scheme_str()? {
                "http" => 80,
                "https" => 443,
                _ => return None,
            };

            let host = uri.host()?;
            // The parser ignores a user name and an invalid port.
            let port = match uri.authority()?.as_str().strip_prefix(host)? {
                "" => default_port,
                rest => rest.strip_prefix(':')?.parse().ok()?,
            };

            let is_plain = uri.path() == "/" && uri.query().is_none() && !url.contains('#');
            (is_plain && port > 0 && !host.is_empty()).then(|| RegionEndpoint {
                host: host.trim_matches(['[', ']']).to_owned(),
                port,
                protocol: uri.scheme_str().unwrap_or_default().to_owned(),
            })
        };

        parse().ok_or_else(|| {
            let url = url.escape_debug();
            format!("invalid endpoint '{url}': expected http://HOST:PORT or https://HOST:PORT")
        })
    }
}

/// The regions of a cluster, and the jobs in them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct RegionsStatus {
    /// `true` if the cluster has regions.
    pub enabled: bool,
    /// The region that was active at first.
    pub primary_region: String,
    /// The region that runs jobs which name none.
    pub active_region: String,
    /// `true` if the active region is not the primary one.
    pub is_failover_active: bool,
    /// The number of regions that report.
    pub healthy_regions: u32,
    /// The number of all regions.
    pub total_regions: u32,
    /// The state of the cluster, in one sentence.
    pub summary: String,
    /// Settings and processes that don't fit the others.
    pub warnings: Vec<String>,
    /// The regions, in the order in which they take over.
    pub regions: Vec<RegionStatus>,
    /// The jobs that have not ended.
    pub jobs: Vec<JobRegionStatus>,
}

/// A region of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct RegionStatus {
    /// Its name.
    pub name: String,
    /// `active`; `standby` if it would take over from the active one; or `other`.
    pub role: String,
    /// `true` if its TaskManagers report, or its JobManagers if it has only those.
    pub is_healthy: bool,
    /// `true` if its TaskManagers and masters have been silent for the failover delay.
    pub is_lost: bool,
    /// `true` if its JobManagers don't count towards the majority, after a long silence.
    pub is_excluded: bool,
    /// Milliseconds since its last report.
    pub silent_ms: u64,
    /// The number of its JobManagers.
    pub jobmanagers: u32,
    /// The number of its JobManagers that answer.
    pub live_jobmanagers: u32,
    /// The number of its TaskManagers that report.
    pub taskmanagers: u32,
    /// The slots of these TaskManagers.
    pub slots: u32,
    /// The slots that no job uses.
    pub free_slots: u32,
    /// The slots that it lacks to take over all jobs whose standby it is.
    pub missing_slots: u32,
    /// The number of its jobs.
    pub jobs: u32,
    /// The URL at which clients reach it.
    pub endpoint: Option<String>,
    /// The result of the endpoint's last check.
    pub is_endpoint_up: Option<bool>,
    /// Its state, in words.
    pub text: String,
}

/// The region of a job, and its copy in another one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct JobRegionStatus {
    /// The job's id.
    pub id: String,
    /// The job's name.
    pub name: String,
    /// The region in which it runs, or will start.
    pub region: String,
    /// The region that gets its copies, and would take it over.
    pub standby: Option<String>,
    /// The region to which it was ordered to move.
    pub target_region: Option<String>,
    /// The number of its newest checkpoint.
    pub checkpoint: Option<u64>,
    /// The number of the checkpoint of which the standby has a copy.
    pub copy_checkpoint: Option<u64>,
    /// The folder of that copy.
    pub copy_location: Option<String>,
    /// Milliseconds since the trigger of that checkpoint: the work that a loss would repeat.
    pub copy_age_ms: Option<u64>,
    /// The reason why its last copy failed.
    pub copy_error: Option<String>,
    /// `true` if a live standby covers all of its output. Only jobs with `execution.checkpointing.regions: 2` have a value.
    pub is_protected: Option<bool>,
    /// The newest checkpoint whose output may be visible. Only those jobs have a value.
    pub released_checkpoint: Option<u64>,
    /// The reason why it can't move now.
    pub obstacle: Option<String>,
    /// The reason why it waits.
    pub waits: Option<String>,
    /// Its latest move.
    pub last_move: Option<RegionMove>,
    /// Its state, in words.
    pub text: String,
}

/// The move of a job to another region.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct RegionMove {
    /// The region that the job has left.
    pub from: String,
    /// The job's new region.
    pub to: String,
    /// Time of the move, in milliseconds since 1970.
    pub at: i64,
    /// Time at which the move was ordered, or the old region fell silent.
    pub since: i64,
    /// The job's first run in the new region.
    pub run: u64,
    /// `true` if the old region was lost.
    pub is_failover: bool,
    /// The checkpoint from which the job has resumed; 0 if it had not started.
    pub checkpoint: u64,
    /// The newest checkpoint before the move. The output of those after `checkpoint` may appear twice, unless the job was
    /// protected.
    pub last_checkpoint: u64,
    /// Milliseconds of work that the job repeats.
    pub repeated_ms: u64,
    /// The move in words, as the job's events show it.
    pub text: String,
}

/// The part of a JobManager's status with its region.
#[derive(Deserialize)]
struct MemberRegion {
    region: String,
}

impl JobManagers {
    /// Returns the regions of the cluster, and the jobs in them.
    ///
    /// ```no_run
    /// let cluster = tidegate::config::Config::load()?.jobmanagers("127.0.0.1:8081")?;
    /// let status = cluster.region_status()?;
    /// assert_eq!(status.healthy_regions, status.total_regions, "{}", status.summary);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn region_status(&self) -> Result<RegionsStatus, CallError> {
        self.get(PATH)
    }

    /// Returns the region of the JobManager that answers; empty if it has none.
    ///
    /// ```no_run
    /// let cluster = tidegate::config::Config::load()?.jobmanagers("127.0.0.1:8081")?;
    /// let is_active = cluster.current_region()? == cluster.region_status()?.active_region;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn current_region(&self) -> Result<String, CallError> {
        let member: MemberRegion = self.get("/tidegate/v1/members/self")?;
        Ok(member.region)
    }

    /// Sets the endpoint of a region. An unknown region becomes the last one in the order of succession.
    ///
    /// ```no_run
    /// use tidegate::config::{Config, RegionEndpoint};
    ///
    /// let cluster = Config::load()?.jobmanagers("127.0.0.1:8081")?;
    /// let endpoint = RegionEndpoint { host: "west.example.com".into(), port: 8081, protocol: "https".into() };
    /// cluster.register_region("us-west-2", &endpoint)?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn register_region(
        &self,
        region: &str,
        endpoint: &RegionEndpoint,
    ) -> Result<(), CallError> {
        self.put(&path_of(region)?, endpoint)
    }

    /// Makes `region` the active one, and orders the jobs to move there. Returns `false`, and logs the reason, if the
    /// cluster rejects that. [`JobManagers::region_status`] shows the progress.
    ///
    /// ```no_run
    /// let cluster = tidegate::config::Config::load()?.jobmanagers("127.0.0.1:8081")?;
    /// assert!(cluster.trigger_failover("us-west-2")?);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn trigger_failover(&self, region: &str) -> Result<bool, CallError> {
        self.switch_region(region, "failover")
    }

    /// Moves the jobs back to `region`, like [`JobManagers::trigger_failover`]. A region that was lost must have answered
    /// for `cross-region.region-timeout` first.
    ///
    /// ```no_run
    /// let cluster = tidegate::config::Config::load()?.jobmanagers("127.0.0.1:8081")?;
    /// let is_accepted = cluster.fail_back("us-east-1")?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn fail_back(&self, region: &str) -> Result<bool, CallError> {
        self.switch_region(region, "fail-back")
    }

    fn switch_region(&self, region: &str, action: &str) -> Result<bool, CallError> {
        match self.post(&format!("{}/{action}", path_of(region)?), &()) {
            Err(CallError::Refused { status: 409, text }) => {
                tracing::warn!("the cluster has rejected the {action}: {text}");
                Ok(false)
            }
            answer => answer,
        }
    }
}

fn path_of(region: &str) -> Result<String, CallError> {
    check_region_name(region).map_err(|text| CallError::Refused { status: 0, text })?;
    Ok(format!("{PATH}/{region}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_is_a_url_without_a_path() {
        for (url, shown) in [
            ("https://west:8081", "https://west:8081"),
            ("https://west/", "https://west:443"),
            ("http://[::1]:80", "http://[::1]:80"),
        ] {
            let endpoint = url.parse::<RegionEndpoint>();
            assert_eq!(endpoint.map(|e| e.to_string()).as_deref(), Ok(shown));
        }
        for url in [
            "",
            "west:8081",
            "ftp://west",
            "http://west:0",
            "http://west:70000",
            "http://me@west",
            "http://west/jobs",
            "http://west?a",
            "http://west#a",
        ] {
            assert!(url.parse::<RegionEndpoint>().is_err(), "{url}");
        }
    }

    #[test]
    fn the_name_of_a_region_leads_to_no_other_folder() {
        assert_eq!(check_region_name("us-east_1"), Ok(()));
        for name in ["", "..", "a/b", "a b", &"a".repeat(64)] {
            assert!(check_region_name(name).is_err(), "{name}");
        }
    }
}
