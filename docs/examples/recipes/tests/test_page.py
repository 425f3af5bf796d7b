import re

from relay import relay
from support import RECIPES, create, stored

PAGE = (RECIPES / "../../use/recipes.md").read_text()
BLOCKS = re.findall(r"(?ms)^```(?:python|sql)\n(.*?)^```$", PAGE)


def test_the_page_shows_each_file():
    files = [path.read_text() for path in RECIPES.iterdir() if path.suffix in (".py", ".sql")]
    assert sorted(block for block in BLOCKS if not block.startswith("BEGIN")) == sorted(files)


def test_the_transaction_of_the_page(db, tq):
    create("onboarding")
    db.execute("CREATE TEMPORARY TABLE users (name text)")
    db.execute(next(block for block in BLOCKS if block.startswith("BEGIN")))
    assert relay(db, tq, "onboarding") == 1
    assert stored("onboarding") == [{"to": "ada"}]
