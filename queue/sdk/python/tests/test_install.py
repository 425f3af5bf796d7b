import os
import shutil
import subprocess
import sys

import pytest
from support import PATIENCE, ROOT

PACKAGE = "queue/sdk/python"


def run(*command, **options):
    return subprocess.run(command, check=True, timeout=PATIENCE, stdout=subprocess.PIPE, text=True, **options).stdout


@pytest.mark.parametrize("source", ["{}/" + PACKAGE, "git+file://{}#subdirectory=" + PACKAGE])
def test_pip_installs_a_package_that_needs_no_other(tmp_path, source):
    checkout, target = tmp_path / "checkout", tmp_path / "target"
    shutil.copytree(ROOT / PACKAGE, checkout / PACKAGE, ignore=shutil.ignore_patterns(".*_cache"))
    for step in (["init", "-q"], ["add", "."], ["commit", "-qm", "copy", "--no-gpg-sign"]):
        run("git", "-c", "user.name=test", "-c", "user.email=test@localhost", *step, cwd=checkout)
    install = "install", "-q", "--no-index", "--no-build-isolation", "--no-cache-dir", "--target", target
    run(sys.executable, "-m", "pip", *install, source.format(checkout))
    program = "import tierq, tierq.testing; print(tierq.__file__)"
    found = run(sys.executable, "-Sc", program, env={**os.environ, "PYTHONPATH": str(target)})  # -S hides all others.
    assert found == f"{target}/tierq/__init__.py\n"
    assert (target / "tierq/django/management/commands/tierq_worker.py").exists()
