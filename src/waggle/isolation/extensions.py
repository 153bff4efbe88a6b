"""What working trees add to the core. `make generate` enters it in the registry."""

from waggle.core.log.view.registry import Extension
from waggle.core.sync.upkeep import UPLOAD_CONTENT
from waggle.core.winners.objections import IDENTIFY_CHANGE
from waggle.isolation.worktree.diff import identify_change
from waggle.isolation.worktree.lfs_upload import upload_candidate_content

EXTENSIONS = (
    Extension(UPLOAD_CONTENT, upload_candidate_content),
    Extension(IDENTIFY_CHANGE, identify_change),
)
