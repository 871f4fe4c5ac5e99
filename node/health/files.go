package health

// slowFiles returns a finding if a file does not respond.
func (f Facts) slowFiles() []Finding {
	if len(f.SlowFiles) == 0 {
		return nil
	}
	return []Finding{{
		Name: CheckFiles, What: "files can be read and written in time", Saw: "no response from " + list(f.SlowFiles),
		Fix: "check the disk or the network volume; the node continues with what it has read, and saves nothing there",
	}}
}
