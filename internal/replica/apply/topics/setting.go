package topics

import "cmp"

// Setting returns a setting of a topic, or else the cluster's default. It is empty if neither is known.
func (k *Keeper) Setting(id uint64, key string) string {
	k.mu.Lock()
	defer k.mu.Unlock()
	if o := k.want[id]; o != nil {
		return cmp.Or(o.Config[key], k.defaults.all[key])
	}
	return ""
}
