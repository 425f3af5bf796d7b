from datetime import datetime, timedelta

import tierq


def reindex_soon(tq: tierq.Client, product: int, now: datetime) -> tierq.Published:
    """Call this with datetime.now(UTC), after the change of the product is committed."""
    end = now.replace(second=0, microsecond=0) + timedelta(minutes=1)
    dedup_id = f"reindex/{product}/{end.timestamp():.0f}"
    return tq.enqueue("search", "reindex", {"product": product}, dedup_id=dedup_id, due=end + timedelta(seconds=5))
